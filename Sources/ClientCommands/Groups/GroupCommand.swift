import ArgumentParser
import CommandSupport
import Millrace

import enum Essentials.JSONValue

/// `millrace group`: manages consumer groups and share groups.
package struct GroupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "group",
        abstract: "Manage consumer groups and share groups.",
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
            return (try await admin.listGroups(), try? await admin.listShareGroups())
        }
        let shareGroups = shared ?? []
        var table = Table("GROUP", "STATE", "MEMBERS", "PROTOCOL", "COORDINATOR")
        for group in list.groups {
            table.add(
                group.name, group.state.rawValue, "\(group.memberCount)",
                group.assignmentProtocol ?? "-", group.coordinator.map { "\($0)" } ?? "-")
        }
        for shareGroup in shareGroups {
            table.add(
                shareGroup.name, shareGroup.consumers.isEmpty ? "empty" : "stable",
                "\(shareGroup.consumers.count)",
                "share", "-")
        }
        if shared == nil {
            printError(
                "millrace: share groups are omitted, because some of their coordinators did not respond"
            )
        }
        printResult(
            output.output,
            json: .object([
                ("groups", .array(list.groups.map { .object($0.fields) })),
                ("shareGroups", .array(shareGroups.map(\.json))),
                ("missingPartitions", JSONValue(list.missingPartitions)),
            ]),
            text: table.lines(orNo: "groups"))
        if !list.missingPartitions.isEmpty {
            let partitions = list.missingPartitions.map {
                TopicPartition(topic: "__consumer_offsets", partition: $0)
            }
            throw CommandFailure(
                "the list is incomplete, because no coordinator responded for \(partitions.summary)"
            )
        }
    }
}

struct GroupDeleteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete an empty group and its committed offsets.")

    @Argument(help: "The group ID.")
    var group: String

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            try await admin.withGroup(group) {
                try await admin.deleteGroup(group)
            } orShareGroup: {
                try await admin.deleteShareGroup(group)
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
        abstract: "Delete a group's committed offsets for topics that no member subscribes to.")

    @Argument(help: "The group ID.")
    var group: String

    @Option(parsing: .singleValue, help: TopicSelection.help)
    var topic: [TopicSelection] = []

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard !topic.isEmpty else { throw ValidationError("Specify at least one --topic.") }
    }

    func run() async throws {
        let partitions = try await client.withClient { client in
            let admin = Admin(client: client)
            // Start from the committed offsets, because their topics may have been deleted.
            let committed = try await admin.describeGroup(group).partitions
                .filter { $0.offset != nil }.map(\.name)
                .filter { name in topic.contains { $0.contains(name) } }
            guard !committed.isEmpty else {
                throw CommandFailure(
                    "group '\(group)' has no committed offsets for these partitions")
            }
            let rejected = try await admin.deleteOffsets(of: group, in: committed)
            try throwIfRejected(rejected)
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

/// Throws a failure that lists the rejected partitions, if there are any.
func throwIfRejected(_ rejected: [TopicPartition: MillraceError]) throws(CommandFailure) {
    guard !rejected.isEmpty else { return }
    // Group by error, because it is usually the same for all partitions.
    let reasons = Dictionary(grouping: rejected.keys) { rejected[$0]?.message ?? "" }
        .map { "\($0.value.summary): \($0.key)" }.sorted()
    throw CommandFailure(
        "the request failed for some partitions: \(reasons.joined(separator: "; "))")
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
