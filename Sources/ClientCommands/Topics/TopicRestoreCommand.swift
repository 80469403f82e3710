import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace topic restore`: recreates topics from the stray logs that brokers have quarantined.
struct TopicRestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract:
            "Restore topics that are missing from the metadata, from the brokers' stray logs.",
        discussion: """
            A stray log is a partition directory that a broker has quarantined (renamed with the suffix .stray) \
            because it does not match the cluster metadata. Without a topic or --all, the command only lists stray \
            logs.

            A restored topic keeps its ID and the records of the most complete log of each partition. Its configs are \
            lost: retention is unlimited until you set retention.ms or another limit. Internal topics stay compacted. \
            Start all brokers first, because an offline broker may have the latest records.
            """)

    @Argument(help: "The topic to restore. If --topic-id is given, the ID selects the topic.")
    var topic: String?

    @Flag(help: "Restore all restorable topics.")
    var all = false

    @Option(help: "The topic ID, if several lost topics have the same name.")
    var topicID: String?

    @Option(
        name: .customLong("as"),
        help: ArgumentHelp(
            "Restore under this name, if the original name is now in use.", valueName: "name"))
    var newName: String?

    @OptionGroup var dryRunOptions: DryRunOptions

    @Flag(help: "Proceed even if registered brokers are unreachable and may have newer records.")
    var ignoreMissingBrokers = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if all, topic != nil || topicID != nil || newName != nil {
            throw ValidationError("--all can't be used with a topic, --topic-id or --as.")
        }
        if newName != nil, topic == nil, topicID == nil {
            throw ValidationError("--as requires a topic or --topic-id.")
        }
    }

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            let recoverable = try await admin.describeRecoverableLogs()
            guard all || topic != nil || topicID != nil else { return show(recoverable) }
            if let topic,
                let replaced = try await recoverFromStrayLogs(of: topic, recoverable, admin)
            {
                return printResult(
                    output.output,
                    json: .object([("topics", .array([])), ("used", replaced.json)]),
                    text: replaced.text)
            }
            let chosen = try selectTopics(from: recoverable)
            if !recoverable.unreachableBrokers.isEmpty, !ignoreMissingBrokers {
                let brokers = recoverable.unreachableBrokers.map(String.init).joined(
                    separator: ", ")
                throw CommandFailure(
                    "broker \(brokers) is unreachable and may have newer records; start it, or add"
                        + " --ignore-missing-brokers. Nothing was changed")
            }
            var results: [JSONValue] = []
            for topic in chosen {
                let partitions = try await admin.restoreTopic(
                    topic, as: newName, validateOnly: dryRunOptions.dryRun)
                let name = newName ?? topic.name
                if !dryRunOptions.dryRun { _ = try await admin.waitForLeaders(name) }
                if output.output == .text { printText(name, topic, partitions) }
                results.append(json(name, topic, partitions))
            }
            if output.output == .json {
                printResult(.json, json: .object([("topics", .array(results))]), text: [])
            } else if chosen.isEmpty {
                print("There is nothing to restore.")
            }
        }
    }

    /// Recovers the leaderless partitions of an existing topic from stray logs.
    ///
    /// - Returns: The output, or `nil` if the topic does not exist or has no suitable stray log.
    private func recoverFromStrayLogs(
        of topic: String, _ recoverable: RecoverableLogs, _ admin: Admin
    ) async throws -> (json: JSONValue, text: [String])? {
        guard !recoverable.topics.contains(where: { $0.name == topic }),
            let known = try await admin.listTopics().first(where: { $0.name == topic })
        else { return nil }
        var used: [StrayLogDescription] = []
        for partition in known.partitions where partition.leader == nil {
            let best = recoverable.strays.filter {
                $0.topic == topic && $0.partition == partition.partition
                    && partition.replicas.contains($0.broker)
                    && (topicID == nil || $0.topicID == topicID)
            }.max {
                ($0.lastLeaderEpoch, $0.logEndOffset) < ($1.lastLeaderEpoch, $1.logEndOffset)
            }
            guard let best else { continue }
            if !dryRunOptions.dryRun { try await admin.useStrayLog(best) }
            used.append(best)
        }
        guard !used.isEmpty else { return nil }
        return (
            .array(used.map(\.json)),
            used.map { log in
                (dryRunOptions.dryRun ? "Would use" : "Using")
                    + " \(log.directory)/\(log.name) on broker"
                    + " \(log.broker) for \(topic)-\(log.partition), which has no other available log"
            }
        )
    }

    private func selectTopics(from recoverable: RecoverableLogs) throws -> [RecoverableTopic] {
        if all { return recoverable.topics }
        let found = recoverable.topics.filter { candidate in
            topicID.map { $0 == candidate.id } ?? (candidate.name == topic)
        }
        guard found.count < 2 else {
            let ids = found.map(\.id).joined(separator: ", ")
            throw CommandFailure(
                "several lost topics have that name; choose one with --topic-id: \(ids)")
        }
        guard let found = found.first else {
            throw CommandFailure(
                "no broker has stray logs of a lost topic '\(topicID ?? topic ?? "")'; run `millrace topic"
                    + " restore` without arguments to list them")
        }
        return [found]
    }

    // MARK: Output

    private func show(_ recoverable: RecoverableLogs) {
        let restorable = Set(recoverable.topics.map(\.id))
        var table = Table("TOPIC", "ID", "PARTITIONS", "LOGS", "BYTES", "STATE")
        for topic in recoverable.topics {
            let strays = recoverable.strays.filter { $0.topicID == topic.id }
            table.add(
                topic.name, topic.id, "\(Set(topic.logs.map(\.partition)).count)",
                "\(topic.logs.count)", byteText(strays.reduce(0) { $0 + $1.size }),
                "restorable")
        }
        let rest = Dictionary(
            grouping: recoverable.strays.filter { !restorable.contains($0.topicID ?? "") },
            by: { [$0.topic, $0.topicID ?? ""] })
        for (key, strays) in rest.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            table.add(
                key[0], key[1].isEmpty ? "unknown" : key[1],
                "\(Set(strays.map(\.partition)).count)", "\(strays.count)",
                byteText(strays.reduce(0) { $0 + $1.size }),
                key[1].isEmpty
                    ? "topic ID unreadable" : "superseded by the existing topic")
        }
        var text = table.lines
        if recoverable.topics.isEmpty, recoverable.strays.isEmpty {
            text = ["There are no stray logs."]
        } else {
            text += [
                "Restore topics with `millrace topic restore NAME` or `--all`. Delete unneeded logs with"
                    + " `millrace topic discard`."
            ]
        }
        if !recoverable.unreachableBrokers.isEmpty {
            let brokers = recoverable.unreachableBrokers.map(String.init).joined(separator: ", ")
            text.append("Unreachable: broker \(brokers)")
        }
        printResult(
            output.output,
            json: .object([
                ("topics", .array(recoverable.topics.map { json($0.name, $0, []) })),
                ("strays", .array(recoverable.strays.map(\.json))),
                ("unreachableBrokers", JSONValue(recoverable.unreachableBrokers)),
            ]), text: text)
    }

    private func printText(
        _ name: String, _ topic: RecoverableTopic, _ partitions: [RestoredPartition]
    ) {
        print(
            (dryRunOptions.dryRun ? "Would restore" : "Restored")
                + " topic \(name), id \(topic.id): \(counted(partitions.count, "partition"))")
        var table = Table("PARTITION", "LEADER", "REPLICAS", "LOG END")
        for partition in partitions {
            table.add(
                "\(partition.partition)", "\(partition.leader)",
                idList(partition.replicas),
                partition.isEmpty ? "no log found" : "\(partition.logEndOffset)")
        }
        for line in table.lines { print(line) }
    }

    private func json(
        _ name: String, _ topic: RecoverableTopic, _ partitions: [RestoredPartition]
    ) -> JSONValue {
        .object([
            ("name", .string(name)), ("topicId", .string(topic.id)),
            ("logs", JSONValue(topic.logs.count)),
            (
                "partitions",
                .array(
                    partitions.map { partition in
                        .object([
                            ("partition", JSONValue(partition.partition)),
                            ("leader", JSONValue(partition.leader)),
                            ("replicas", JSONValue(partition.replicas)),
                            ("logEndOffset", JSONValue(partition.logEndOffset)),
                            ("isEmpty", .bool(partition.isEmpty)),
                        ])
                    })
            ),
        ])
    }
}

extension StrayLogDescription {
    fileprivate var json: JSONValue {
        .object([
            ("broker", JSONValue(broker)), ("directory", .string(directory)),
            ("name", .string(name)), ("topic", .string(topic)), ("partition", JSONValue(partition)),
            ("topicId", JSONValue(topicID)), ("size", JSONValue(size)),
            ("lastLeaderEpoch", JSONValue(lastLeaderEpoch)),
            ("logEndOffset", JSONValue(logEndOffset)),
        ])
    }
}

/// `millrace topic discard`: permanently deletes stray logs.
struct TopicDiscardCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "discard",
        abstract: "Permanently delete stray logs, which do not match the cluster metadata.",
        discussion: "Run `millrace topic restore` without arguments to list the stray logs.")

    @Argument(help: "The topic whose stray logs to delete.")
    var topic: String?

    @Option(help: "Delete only stray logs with this topic ID.")
    var topicID: String?

    @Flag(help: "Delete all stray logs.")
    var all = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard all != (topic != nil || topicID != nil) else {
            throw ValidationError("Specify either a topic or --topic-id, or --all.")
        }
    }

    func run() async throws {
        let count = try await client.withClient { client in
            let admin = Admin(client: client)
            let strays = try await admin.describeRecoverableLogs().strays.filter { stray in
                (topic.map { $0 == stray.topic } ?? true)
                    && (topicID.map { $0 == stray.topicID } ?? true)
            }
            return try await admin.deleteStrayLogs(strays)
        }
        printResult(
            output.output, json: .object([("deleted", JSONValue(count))]),
            text: ["Deleted \(counted(count, "stray log"))"])
    }
}
