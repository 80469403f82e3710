import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace topic move-log`: moves a replica between the log directories of a broker.
struct TopicMoveLogCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "move-log",
        abstract: "Move a replica to another log directory on the same broker, without downtime.")

    @Argument(help: "The topic name.")
    var topic: String

    @Option(help: "The partition number.")
    var partition: Int32

    @Option(help: "The node ID of the broker that hosts the replica.")
    var broker: Int32

    @Option(
        help: ArgumentHelp(
            "The target directory, exactly as in the broker's log.dirs. Specify the current directory to cancel a move.",
            valueName: "directory"))
    var to: String

    @Option(
        name: [.long, .customLong("bytes-per-second")],
        help: ArgumentHelp(
            "Maximum copy rate in bytes per second, such as 50MB. Unlimited by default.",
            valueName: "bytes"))
    var throttle: ByteCount?

    @Flag(help: "Start the move and exit without waiting for it to complete.")
    var noWait = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard partition >= 0 else { throw ValidationError("--partition must be at least 0.") }

    }

    func run() async throws {
        let isMoved = try await client.withClient { client in
            let admin = Admin(client: client)
            try await admin.moveLog(
                of: topic, partition: partition, on: broker, to: to, bytesPerSecond: throttle?.bytes
            )
            return noWait ? false : try await wait(admin)
        }
        let done = isMoved ? "is in" : "is moving to"
        printResult(
            output.output,
            json: .object([
                ("topic", .string(topic)), ("partition", JSONValue(partition)),
                ("broker", JSONValue(broker)), ("directory", .string(to)),
                ("moved", .bool(isMoved)),
            ]),
            text: ["The replica of \(topic)-\(partition) on broker \(broker) \(done) \(to)"])
    }

    /// Waits for the move to end, and returns `false` if another command cancelled or redirected it.
    private func wait(_ admin: Admin) async throws -> Bool {
        var last = ""
        while true {
            let logs = try await admin.describeLogs(of: topic).filter {
                $0.partition == partition && $0.broker == broker
            }
            let move = logs.first { $0.directory == to && $0.move != nil }?.move
            if let error = move?.error {
                throw CommandFailure("the replica was not moved: \(error)")
            }
            if let move {
                let line = Self.describe(move)
                if line != last, output.output == .text { print(line) }
                last = line
            } else if let replica = logs.first(where: { $0.move == nil }) {
                // Neither directory lists the replica while the copy replaces the original log.
                return replica.directory == to
            }
            try await Task.sleep(for: .milliseconds(500))
        }
    }

    static func describe(_ move: ReplicaLogMove) -> String {
        if let error = move.error { return "move failed: \(error)" }
        guard move.totalBytes > 0 else { return "move pending" }
        let share = Double(move.copiedBytes) / Double(move.totalBytes)
        return
            "moving, \(byteText(move.copiedBytes)) of \(byteText(move.totalBytes)), \(percentText(share))"
    }

    static func json(_ log: ReplicaLogDescription) -> JSONValue? {
        guard let move = log.move else { return nil }
        return .object([
            ("partition", JSONValue(log.partition)), ("broker", JSONValue(log.broker)),
            ("directory", .string(log.directory)), ("copied", JSONValue(move.copiedBytes)),
            ("size", JSONValue(move.totalBytes)), ("error", JSONValue(move.error)),
        ])
    }
}
