import ArgumentParser
import Millrace

/// `millrace group`: consumer groups, from outside.
struct GroupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "group",
        abstract:
            "List, describe and delete consumer groups and share groups, and change how they go on.",
        subcommands: [
            GroupListCommand.self, GroupDescribeCommand.self, GroupResetOffsetsCommand.self,
            GroupDeleteCommand.self, GroupDeleteOffsetsCommand.self, GroupConfigureCommand.self,
            GroupRedeliverCommand.self,
        ])
}

struct GroupListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List all consumer groups and share groups.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let (list, shared) = try await client.withClient { client in
            let admin = Admin(client: client)
            return (try await admin.listGroups(), try? await admin.listQueues())
        }
        let queues = shared ?? []
        var table = Table("GROUP", "STATE", "MEMBERS", "PROTOCOL", "COORDINATOR")
        for group in list.groups {
            table.add(
                group.name, group.state.rawValue, "\(group.memberCount)",
                group.assignmentProtocol ?? "-", group.coordinator.map { "\($0)" } ?? "-")
        }
        for queue in queues {
            table.add(
                queue.name, queue.workers.isEmpty ? "empty" : "stable", "\(queue.workers.count)",
                "share", "-")
        }
        if shared == nil {
            printError(
                "millrace: share groups are left out, because not all their coordinators answer")
        }
        printResult(
            output.output,
            json: .object([
                ("groups", .array(list.groups.map { .object($0.fields) })),
                ("shareGroups", .array(queues.map(\.json))),
                ("missingPartitions", JSONValue(list.missingPartitions)),
            ]),
            text: table.lines(orNo: "groups"))
        if !list.missingPartitions.isEmpty {
            let partitions = list.missingPartitions.map {
                TopicPartition(topic: "__consumer_offsets", partition: $0)
            }
            throw CommandFailure(
                "groups are missing, because no coordinator answers for \(partitions.summary)")
        }
    }
}

struct GroupDeleteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a group without members, and its offsets.")

    @Argument(help: "The group's name.")
    var group: String

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            try await admin.withGroup(group) {
                try await admin.deleteGroup(group)
            } orQueue: {
                try await admin.deleteQueue(group)
            }
        }
        printResult(
            output.output, json: .object([("group", .string(group)), ("deleted", .bool(true))]),
            text: ["Deleted group \(group)"])
    }
}

struct GroupDeleteOffsetsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete-offsets",
        abstract: "Forget how far a group has read in topics that no member subscribes to.")

    @Argument(help: "The group's name.")
    var group: String

    @Option(parsing: .singleValue, help: TopicSelection.help)
    var topic: [TopicSelection] = []

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard !topic.isEmpty else { throw ValidationError("Name the topics with --topic.") }
    }

    func run() async throws {
        let partitions = try await client.withClient { client in
            let admin = Admin(client: client)
            // What was committed may be of a topic that is gone.
            let committed = try await admin.describeGroup(group).partitions
                .filter { $0.offset != nil }.map(\.name)
                .filter { name in topic.contains { $0.contains(name) } }
            guard !committed.isEmpty else {
                throw CommandFailure("group '\(group)' has committed nothing there")
            }
            let refused = try await admin.deleteOffsets(of: group, in: committed)
            try report(refused)
            return committed
        }
        printResult(
            output.output,
            json: .object([
                ("group", .string(group)), ("partitions", .array(partitions.map { $0.json })),
            ]),
            text: ["Deleted the offsets of group \(group) in \(partitions.summary)"])
    }
}

/// Fails with what was refused, if anything was.
func report(_ refused: [TopicPartition: MillraceError]) throws(CommandFailure) {
    guard !refused.isEmpty else { return }
    // Mostly the same holds for all of them.
    let reasons = Dictionary(grouping: refused.keys) { refused[$0]?.message ?? "" }
        .map { "\($0.value.summary): \($0.key)" }.sorted()
    throw CommandFailure("some partitions were refused: \(reasons.joined(separator: "; "))")
}

extension TopicPartition {
    var json: JSONValue {
        .object([("topic", .string(topic)), ("partition", JSONValue(partition))])
    }
}

extension GroupSummary {
    var fields: [(name: String, value: JSONValue)] {
        [
            ("group", .string(name)), ("state", .string(state.rawValue)),
            ("memberCount", JSONValue(memberCount)), ("protocol", JSONValue(assignmentProtocol)),
            ("coordinator", JSONValue(coordinator)),
        ]
    }
}
