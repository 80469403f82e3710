import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace topic`: manages topics.
package struct TopicCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "topic", abstract: "Create, list, describe, alter and delete topics.",
        subcommands: [
            TopicCreateCommand.self, TopicListCommand.self, TopicDescribeCommand.self,
            TopicHotCommand.self,
            TopicAlterCommand.self, TopicDeleteCommand.self, TopicDeleteRecordsCommand.self,
            TopicMoveLogCommand.self, TopicRestoreCommand.self, TopicDiscardCommand.self,
        ])
}

struct TopicCreateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a topic.")

    @Argument(help: "The topic name.")
    var topic: String

    @Option(help: "Number of partitions. Defaults to the cluster's num.partitions (1 unless set).")
    var partitions: Int32?

    @Option(
        help: """
            Number of replicas per partition. Defaults to the cluster's default.replication.factor (unless set, 3 or \
            the number of brokers, whichever is lower).
            """)
    var replicationFactor: Int32?

    @Option(
        name: .long, parsing: .singleValue,
        help: ArgumentHelp(
            "Set a topic config, such as min.insync.replicas=2 (repeatable).",
            valueName: "key=value"))
    var config: [String] = []

    @Flag(help: "Do not fail if the topic already exists.")
    var ifNotExists = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if let partitions, partitions < 1 {
            throw ValidationError("--partitions must be at least 1.")
        }
        if let replicationFactor, replicationFactor < 1 {
            throw ValidationError("--replication-factor must be at least 1.")
        }
        _ = try configs
    }

    func run() async throws {
        let configs = try configs
        try await client.withClient { client in
            let admin = Admin(client: client)
            var newID: String?
            do {
                newID = try await admin.createTopic(
                    NewTopic(
                        name: topic, partitions: partitions, replicationFactor: replicationFactor,
                        configs: configs)
                ).id
            } catch let error as MillraceError
                where ifNotExists && error.code == .topicAlreadyExists
            {}
            let isNew = newID != nil
            let created = try await admin.waitForLeaders(topic, id: newID)
            let factor = created.partitions.first?.replicas.count ?? 0
            printResult(
                output.output,
                json: .object([
                    ("name", .string(created.name)), ("topicId", .string(created.id)),
                    ("partitions", JSONValue(created.partitions.count)),
                    ("replicationFactor", JSONValue(factor)), ("created", .bool(isNew)),
                ]),
                text: [
                    (isNew
                        ? "Created topic \(created.name)"
                        : "Topic \(created.name) already exists")
                        + ": \(counted(created.partitions.count, "partition")),"
                        + " replication factor \(factor), id \(created.id)"
                ])
        }
    }

    private var configs: [String: String] {
        get throws(ValidationError) {
            var configs: [String: String] = [:]
            for entry in config {
                let (key, value) = try keyAndValue(entry, option: "--config")
                configs[key] = value
            }
            return configs
        }
    }
}

struct TopicListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List topics, or under-replicated or offline partitions.")

    @Flag(help: "List partitions with an out-of-sync replica.")
    var underReplicated = false

    @Flag(help: "List partitions below min.insync.replicas, which reject acks=all writes.")
    var underMinIsr = false

    @Flag(help: "List partitions without a leader.")
    var offline = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard [underReplicated, underMinIsr, offline].count(where: { $0 }) <= 1 else {
            throw ValidationError(
                "Specify only one of --under-replicated, --under-min-isr and --offline.")
        }
    }

    func run() async throws {
        if underReplicated || underMinIsr || offline { return try await listUnderReplicated() }
        let topics = try await client.withClient { try await Admin(client: $0).listTopics() }
        var table = Table("TOPIC", "PARTITIONS", "REPLICAS", "ID")
        for topic in topics {
            table.add(
                topic.name, "\(topic.partitions.count)",
                "\(topic.partitions.first?.replicas.count ?? 0)",
                topic.id + (topic.isInternal ? "  internal" : ""))
        }
        let json = topics.map { topic in
            JSONValue.object([
                ("name", .string(topic.name)), ("topicId", .string(topic.id)),
                ("partitions", JSONValue(topic.partitions.count)),
                ("replicationFactor", JSONValue(topic.partitions.first?.replicas.count ?? 0)),
                ("internal", .bool(topic.isInternal)),
            ])
        }
        printResult(
            output.output, json: .object([("topics", .array(json))]),
            text: table.lines(orNo: "topics"))
    }
}

extension TopicListCommand {
    private func listUnderReplicated() async throws {
        let found = try await client.withClient { client in
            let admin = Admin(client: client)
            return try await admin.underReplicatedPartitions(of: try await admin.listTopics())
        }.filter { partition in
            offline ? partition.isOffline : underMinIsr ? partition.isUnderMinISR : true
        }
        var table = Table("PARTITION", "LEADER", "REPLICAS", "ISR", "MIN ISR", "OFFLINE")
        for partition in found {
            let description = partition.description
            table.add(
                partition.name, description.leader.map { "\($0)" } ?? "none",
                idList(description.replicas), idList(description.isr),
                "\(partition.minInSyncReplicas)", idList(description.offlineReplicas))
        }
        let json = found.map { partition in
            JSONValue.object(
                [
                    ("topic", .string(partition.topic)),
                    ("minInSyncReplicas", JSONValue(partition.minInSyncReplicas)),
                ] + partition.description.fields)
        }
        printResult(
            output.output, json: .object([("partitions", .array(json))]),
            text: table.lines(orNo: "matching partitions"))
    }
}

struct TopicDescribeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe", abstract: "Show a topic's partitions, leaders and replicas.")

    @Argument(help: "The topic name.")
    var topic: String

    @Flag(help: "Show the disk usage of each replica instead.")
    var size = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        if size { return try await showSizes() }
        let name = topic
        let (topic, transactions) = try await client.withClient { client in
            let admin = Admin(client: client)
            let topic = try await admin.describeTopic(name)
            // Describe the topic even if the transaction coordinators are unavailable.
            let open = try? await admin.listTransactions(
                openOnly: true, timeout: .milliseconds(500))
            return (topic, (open ?? []).filter { $0.partitions.contains { $0.topic == name } })
        }
        var table = Table("PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "ELR", "OFFLINE")
        for partition in topic.partitions {
            table.add(
                "\(partition.partition)", partition.leader.map { "\($0)" } ?? "none",
                "\(partition.leaderEpoch)", idList(partition.replicas), idList(partition.isr),
                idList(partition.eligibleLeaderReplicas), idList(partition.offlineReplicas))
        }
        let partitions = topic.partitions.map(\.json)
        var notes = transactions.compactMap { $0.blockingNotice(in: name) }
        let pinned = topic.partitions.filter(\.isPinned).map(\.partition)
        if !pinned.isEmpty {
            notes.append(
                "Pinned partitions: \(idList(pinned)). The balancer will not move them until you run `millrace"
                    + " partition reassign \(name) --unpin`.")
        }
        printResult(
            output.output,
            json: .object([
                ("name", .string(topic.name)), ("topicId", .string(topic.id)),
                ("partitions", .array(partitions)),
                ("transactions", .array(transactions.map(\.json))),
            ]),
            text: ["Topic \(topic.name), id \(topic.id)"] + table.lines + notes
                + topic.partitions.filter { !$0.targetReplicas.isEmpty }.map {
                    "Partition \($0.partition) is being reassigned to brokers \(idList($0.targetReplicas)):"
                        + " see `millrace partition reassign --status`."
                }
                + topic.partitions.compactMap {
                    LeaderlessPartition($0, of: topic.name)?.explanation
                })
    }

    private func showSizes() async throws {
        let name = topic
        let all = try await client.withClient {
            try await Admin(client: $0).describeLogs(of: name)
        }
        let replicas = all.filter { $0.move == nil }
        let moves = all.filter { $0.move != nil }
        var table = Table(
            "PARTITION", "BROKER", "BYTES", "SEGMENTS", "START", "END", "COMPACTED", "DIRECTORY")
        for replica in replicas {
            table.add(
                "\(replica.partition)", "\(replica.broker)", byteText(replica.size),
                "\(replica.segments)", "\(replica.logStartOffset)", "\(replica.logEndOffset)",
                text(of: replica.compaction), replica.directory)
        }
        for copy in moves {
            guard let move = copy.move else { continue }
            table.add(
                "\(copy.partition)", "\(copy.broker)", byteText(move.copiedBytes), "-", "-", "-",
                "-",
                "\(copy.directory) (\(TopicMoveLogCommand.describe(move)))")
        }
        let json = replicas.map { replica in
            JSONValue.object([
                ("partition", JSONValue(replica.partition)), ("broker", JSONValue(replica.broker)),
                ("size", JSONValue(replica.size)), ("segments", JSONValue(replica.segments)),
                ("logStartOffset", JSONValue(replica.logStartOffset)),
                ("logEndOffset", JSONValue(replica.logEndOffset)),
                ("directory", .string(replica.directory)),
                ("compaction", compactionJSON(replica.compaction)),
            ])
        }
        let total = replicas.reduce(0) { $0 + $1.size }
        printResult(
            output.output,
            json: .object([
                ("name", .string(name)), ("size", JSONValue(total)), ("replicas", .array(json)),
                ("moves", .array(moves.compactMap { TopicMoveLogCommand.json($0) })),
            ]),
            text: ["Topic \(name): \(byteText(total)) in \(counted(replicas.count, "replica"))"]
                + table.lines)
    }

    private func text(of compaction: LogCompactionDescription?) -> String {
        guard let compaction else { return "-" }
        var text = "to \(compaction.firstDirtyOffset)"
        if let bytes = compaction.dirtyBytes, let ratio = compaction.dirtyRatio {
            text += ", \(byteText(bytes)) dirty (\(percentText(ratio)))"
        }
        if let progress = compaction.progress { text += ", \(percentText(progress)) done" }
        return text
    }

    private func compactionJSON(_ compaction: LogCompactionDescription?) -> JSONValue {
        guard let compaction else { return .null }
        return .object([
            ("firstDirtyOffset", JSONValue(compaction.firstDirtyOffset)),
            ("dirtyBytes", JSONValue(compaction.dirtyBytes)),
            ("dirtyRatio", number(compaction.dirtyRatio)),
            ("progress", number(compaction.progress)),
        ])
    }

    private func number(_ value: Double?) -> JSONValue {
        guard let value else { return .null }
        return .number(value)
    }
}

struct TopicDeleteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a topic and all its records.")

    @Argument(help: "The topic name.")
    var topic: String

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { try await Admin(client: $0).deleteTopic(topic) }
        printResult(
            output.output, json: .object([("name", .string(topic)), ("deleted", .bool(true))]),
            text: ["Deleted topic \(topic)"])
    }
}

extension PartitionDescription {
    fileprivate var json: JSONValue { .object(fields) }

    fileprivate var fields: [(name: String, value: JSONValue)] {
        [
            ("partition", JSONValue(partition)), ("leader", JSONValue(leader)),
            ("leaderEpoch", JSONValue(leaderEpoch)), ("replicas", JSONValue(replicas)),
            ("isr", JSONValue(isr)), ("eligibleLeaderReplicas", JSONValue(eligibleLeaderReplicas)),
            ("offlineReplicas", JSONValue(offlineReplicas)),
            ("targetReplicas", JSONValue(targetReplicas)),
            ("addingReplicas", JSONValue(addingReplicas)), ("pinned", .bool(isPinned)),
        ]
    }
}
