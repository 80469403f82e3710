import ArgumentParser
import Millrace

/// `millrace cluster changes`: what has happened lately, in sentences.
struct ClusterChangesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "changes",
        abstract:
            "Show what has changed lately: elections, brokers, disks, topics, configs, access.",
        discussion: """
            The newest comes first. It is read from the metadata log, as far back as the active controller \
            has it; `millrace metadata dump` shows the records themselves.
            """)

    @Option(help: "How many changes to show.")
    var count = 30

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if count < 1 { throw ValidationError("--count must be at least 1.") }
    }

    func run() async throws {
        let changes = try await client.withClient {
            try await Admin(client: $0).describeChanges(count: count)
        }
        var table = Table("TIME", "KIND", "CHANGE")
        for change in changes {
            table.add(ClockText.timestamp(change.timestamp), change.kind, change.sentence)
        }
        printResult(
            output.output,
            json: .array(
                changes.map { change in
                    .object([
                        ("offset", JSONValue(change.offset)),
                        ("timestamp", JSONValue(change.timestamp)), ("kind", .string(change.kind)),
                        ("sentence", .string(change.sentence)), ("topic", JSONValue(change.topic)),
                        ("node", JSONValue(change.node)), ("isTrouble", .bool(change.isTrouble)),
                    ])
                }), text: table.lines)
    }
}
