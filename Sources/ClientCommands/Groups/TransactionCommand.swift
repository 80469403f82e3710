import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace transaction`: inspects and aborts transactions.
package struct TransactionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "transaction",
        abstract: "List, describe and abort transactions.",
        subcommands: [
            TransactionListCommand.self, TransactionDescribeCommand.self,
            TransactionAbortCommand.self,
        ])
}

struct TransactionListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "List transactional IDs and the state of their latest transactions.")

    @Flag(help: "List only transactions that are ongoing or completing.")
    var open = false

    @Option(
        help:
            "List the open transactions in this topic's partitions instead, as reported by the partition leaders."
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
            for transaction in all {
                table.add(
                    transaction.transactionalID, transaction.state, transaction.age ?? "-",
                    "\(transaction.partitions.count)",
                    "\(transaction.producerID)", "\(transaction.epoch)",
                    "\(transaction.coordinator)")
            }
            printResult(
                output.output, json: .object([("transactions", .array(all.map(\.json)))]),
                text: table.lines(orNo: open ? "open transactions" : "transactions"))
        }
    }

    private func list(in topic: String, by admin: Admin) async throws {
        var table = Table("PARTITION", "START OFFSET", "PRODUCER", "TRANSACTIONAL ID")
        var json: [JSONValue] = []
        let owners = try await admin.listTransactions()
        for number in try await admin.describeTopic(topic).partitions.map(\.partition) {
            for open in try await admin.openTransactions(
                in: TopicPartition(topic: topic, partition: number))
            {
                let owner = owners.first { $0.producerID == open.producerID }?.transactionalID
                table.add(
                    "\(number)", "\(open.start)", "\(open.producerID)", owner ?? "(unknown)")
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
        commandName: "describe", abstract: "Show the latest transaction of a transactional ID.")

    @Argument(help: "The transactional ID.")
    var id: String

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let all = try await client.withClient {
            try await Admin(client: $0).listTransactions(id: id)
        }
        guard let transaction = all.first(where: { $0.transactionalID == id }) else {
            throw CommandFailure(
                "transactional ID '\(id)' not found; see `millrace transaction list`")
        }
        var lines = [
            "Transactional ID \(id): \(transaction.state)",
            "Producer \(transaction.producerID), epoch \(transaction.epoch); coordinator: broker \(transaction.coordinator)",
        ]
        if let age = transaction.age {
            lines.append("Open for \(age); \(transaction.deadlineText)")
        }
        if !transaction.partitions.isEmpty {
            lines.append("Partitions: \(transaction.partitions.summary)")
        }
        if !transaction.groups.isEmpty {
            lines.append("Consumer groups: \(transaction.groups.joined(separator: ", "))")
        }
        printResult(output.output, json: transaction.json, text: lines)
    }
}

struct TransactionAbortCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "abort", abstract: "Abort an open transaction, as if it had timed out.",
        discussion: """
            A hanging transaction is one that no coordinator knows of, because __transaction_state has lost records. \
            Abort it in each partition separately, with the --topic, --partition and --start-offset shown by \
            `millrace transaction list --topic`. This fences its producer, and needs all transaction coordinators.
            """)

    @Argument(help: "The transactional ID.")
    var id: String?

    @Option(help: "The topic of a hanging transaction.")
    var topic: String?

    @Option(help: "The partition of a hanging transaction.")
    var partition: Int32?

    @Option(help: "The first offset of a hanging transaction in that partition.")
    var startOffset: Int64?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard
            [topic != nil, partition != nil, startOffset != nil].allSatisfy({ $0 == (id == nil) })
        else {
            throw ValidationError(
                "Specify either a transactional ID, or all of --topic, --partition and --start-offset."
            )
        }
    }

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            if let id { try await admin.abortTransaction(id) }
            if let topic, let partition, let startOffset {
                try await admin.abortTransaction(
                    in: TopicPartition(topic: topic, partition: partition), startingAt: startOffset)
            }
        }
        printResult(
            output.output, json: .object([("aborted", .bool(true))]),
            text: ["Aborted the transaction"])
    }
}

extension TransactionDescription {
    fileprivate var age: String? {
        startedAt.map { TimeFormat.age(max(0, SystemClock.unixMilliseconds - $0)) }
    }

    /// Describes when the open transaction will end at the latest.
    fileprivate var deadlineText: String {
        guard state == "Ongoing", let startedAt else {
            return "its outcome is decided, and it completes when its partitions accept writes"
        }
        let left = startedAt + Int64(timeoutMilliseconds) - SystemClock.unixMilliseconds
        return "it times out in \(TimeFormat.age(max(0, left)))"
    }

    /// Describes how the transaction blocks `read_committed` consumers of a topic, or returns `nil` if it does not.
    func blockingNotice(in topic: String) -> String? {
        let held = partitions.filter { $0.topic == topic }
        guard !held.isEmpty, let age else { return nil }
        return
            "read_committed consumers of \(held.summary) are blocked by the transaction of '\(transactionalID)', open for"
            + " \(age); \(deadlineText)."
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
