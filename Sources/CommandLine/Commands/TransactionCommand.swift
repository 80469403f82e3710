import ArgumentParser
import Essentials
import Millrace

/// `millrace transaction`: transactions, from outside.
struct TransactionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "transaction",
        abstract: "List and describe transactions, and abort one that holds readers back.",
        subcommands: [
            TransactionListCommand.self, TransactionDescribeCommand.self,
            TransactionAbortCommand.self,
        ])
}

struct TransactionListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "List the transactional ids, each with its newest transaction.")

    @Flag(help: "Only those whose transaction is open, or about to end.")
    var open = false

    @Option(
        help:
            "Show instead where open transactions begin in the partitions of this topic, as its leaders know it."
    )
    var topic: String?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            if let topic { return try await list(in: topic, by: admin) }
            let all = try await admin.listTransactions(openOnly: open)
            var table = Table(
                "TRANSACTIONAL ID", "STATE", "OPEN FOR", "PARTITIONS", "PRODUCER", "EPOCH",
                "COORDINATOR")
            for known in all {
                table.add(
                    known.transactionalID, known.state, known.age ?? "-",
                    "\(known.partitions.count)",
                    "\(known.producerID)", "\(known.epoch)", "\(known.coordinator)")
            }
            printResult(
                output.output, json: .object([("transactions", .array(all.map(\.json)))]),
                text: table.lines(orNo: open ? "open transactions" : "transactions"))
        }
    }

    private func list(in topic: String, by admin: Admin) async throws {
        var table = Table("PARTITION", "BEGINS AT", "PRODUCER", "TRANSACTIONAL ID")
        var json: [JSONValue] = []
        let owners = try await admin.listTransactions()
        for number in try await admin.describeTopic(topic).partitions.map(\.partition) {
            for open in try await admin.openTransactions(
                in: TopicPartition(topic: topic, partition: number))
            {
                let owner = owners.first { $0.producerID == open.producerID }?.transactionalID
                table.add(
                    "\(number)", "\(open.start)", "\(open.producerID)", owner ?? "(not known)")
                json.append(
                    .object([
                        ("partition", JSONValue(number)), ("startOffset", JSONValue(open.start)),
                        ("producerId", JSONValue(open.producerID)),
                        ("transactionalId", JSONValue(owner)),
                    ]))
            }
        }
        printResult(
            output.output, json: .object([("transactions", .array(json))]),
            text: table.lines(orNo: "open transactions in \(topic)"))
    }
}

struct TransactionDescribeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe", abstract: "Show the newest transaction of a transactional id.")

    @Argument(help: "The transactional id.")
    var id: String

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let all = try await client.withClient {
            try await Admin(client: $0).listTransactions(id: id)
        }
        guard let known = all.first(where: { $0.transactionalID == id }) else {
            throw CommandFailure(
                "there is no transactional id '\(id)'; see `millrace transaction list`")
        }
        var lines = [
            "Transactional id \(id): \(known.state)",
            "Producer \(known.producerID), epoch \(known.epoch); coordinator: broker \(known.coordinator)",
        ]
        if let age = known.age { lines.append("Open for \(age); \(known.prospect)") }
        if !known.partitions.isEmpty { lines.append("Partitions: \(known.partitions.summary)") }
        if !known.groups.isEmpty {
            lines.append("Offsets of groups: \(known.groups.joined(separator: ", "))")
        }
        printResult(output.output, json: known.json, text: lines)
    }
}

struct TransactionAbortCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "abort", abstract: "Abort an open transaction, as if its time were up.",
        discussion: """
            A transaction that no coordinator knows of, after __transaction_state has lost records, is aborted in \
            each partition by itself, with --topic, --partition and --begins-at from `millrace transaction list --topic`.
            """)

    @Argument(help: "The transactional id.")
    var id: String?

    @Option(help: "The topic of a forgotten transaction.")
    var topic: String?

    @Option(help: "The partition of a forgotten transaction.")
    var partition: Int32?

    @Option(help: "The offset at which a forgotten transaction begins in that partition.")
    var beginsAt: Int64?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard [topic != nil, partition != nil, beginsAt != nil].allSatisfy({ $0 == (id == nil) })
        else {
            throw ValidationError(
                "Give a transactional id, or else all of --topic, --partition and --begins-at.")
        }
    }

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            if let id { try await admin.abortTransaction(id) }
            if let topic, let partition, let beginsAt {
                try await admin.abortTransaction(
                    in: TopicPartition(topic: topic, partition: partition), startingAt: beginsAt)
            }
        }
        printResult(
            output.output, json: .object([("aborted", .bool(true))]),
            text: ["Aborted the transaction"])
    }
}

extension TransactionDescription {
    fileprivate var age: String? {
        startedAt.map { ClockText.age(max(0, SystemClock.unixMilliseconds - $0)) }
    }

    /// When an open transaction ends at the latest.
    fileprivate var prospect: String {
        guard state == "Ongoing", let startedAt else {
            return "it is decided, and ends when its partitions take writes"
        }
        let left = startedAt + Int64(timeoutMilliseconds) - SystemClock.unixMilliseconds
        return "it is aborted in \(ClockText.age(max(0, left))) unless it ends before"
    }

    /// What it means for the readers of a topic; `nil` if nothing.
    func hindrance(in topic: String) -> String? {
        let held = partitions.filter { $0.topic == topic }
        guard !held.isEmpty, let age else { return nil }
        return
            "Readers of committed records in \(held.summary) wait for the transaction of '\(transactionalID)', open for"
            + " \(age); \(prospect)."
    }

    var json: JSONValue {
        .object([
            ("transactionalId", .string(transactionalID)), ("state", .string(state)),
            ("producerId", JSONValue(producerID)), ("epoch", JSONValue(epoch)),
            ("startedAt", JSONValue(startedAt)),
            ("timeoutMs", JSONValue(timeoutMilliseconds)),
            ("partitions", .array(partitions.map(\.json))),
            ("groups", .array(groups.map(JSONValue.string))),
            ("coordinator", JSONValue(coordinator)),
        ])
    }
}
