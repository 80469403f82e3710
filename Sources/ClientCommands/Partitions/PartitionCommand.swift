import ArgumentParser
import CommandSupport
import Millrace

import enum Essentials.JSONValue

/// `millrace partition`: reassigns partitions and elects leaders.
package struct PartitionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "partition",
        abstract: "Reassign partitions and elect leaders.",
        subcommands: [PartitionReassignCommand.self, PartitionElectCommand.self])
}

/// `millrace partition elect`: triggers a preferred or unclean leader election.
struct PartitionElectCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "elect",
        abstract: "Trigger a preferred or unclean leader election.",
        discussion: """
            The preferred leader is the first replica in a partition's assignment. Unless \
            auto.leader.rebalance.enable is false, it regains leadership automatically a few seconds after it rejoins \
            the ISR. This command triggers the election immediately.

            With --unclean, a partition without a leader elects the available replica with the most complete log, even \
            if that replica lacks committed records. Those records are lost; the output shows from which offset. When \
            a replica that had them returns, `millrace cluster` shows which committed records it truncated.
            """)

    @Argument(help: TopicSelection.help)
    var partitions: [TopicSelection] = []

    @Flag(help: "Elect the preferred leaders. This is the default.")
    var preferred = false

    @Flag(help: "Elect out-of-sync replicas for partitions without a leader. May lose data.")
    var unclean = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard !(preferred && unclean) else {
            throw ValidationError("Specify only one of --preferred and --unclean.")
        }
        guard !unclean || !partitions.isEmpty else {
            throw ValidationError(
                "An unclean election may lose data, so specify the partitions: --unclean orders:3")
        }
    }

    func run() async throws {
        let (elected, rejected) = try await client.withClient { client in
            let admin = Admin(client: client)
            var names: [TopicPartition] = []
            for selection in partitions { names += try await selection.resolve(by: admin) }
            return try await admin.electLeaders(unclean ? .unclean : .preferred, of: names)
        }
        // It is not an error if a partition already has the requested leader.
        let failures = rejected.filter { $0.error.code != "ELECTION_NOT_NEEDED" }
        var lines = elected.map { election in
            "\(election.partition): broker \(election.leader) is now the leader"
                + (election.firstLostOffset.map {
                    "; committed records from offset \($0) on were lost"
                } ?? "")
        }
        if lines.isEmpty, failures.isEmpty {
            lines = [
                unclean
                    ? "All of these partitions already have a leader"
                    : "No election needed: each preferred replica is already the leader, or is not in sync yet"
            ]
        }
        printResult(
            output.output,
            json: .object([
                (
                    "elected",
                    .array(
                        elected.map {
                            .object([
                                ("topic", .string($0.partition.topic)),
                                ("partition", JSONValue($0.partition.partition)),
                                ("leader", JSONValue($0.leader)),
                                ("lostFrom", JSONValue($0.firstLostOffset)),
                            ])
                        })
                ), ("rejected", .array(rejected.map(\.json))),
            ]), text: lines)
        try PartitionError.throwIfAny(failures)
    }
}

extension PartitionError {
    var json: JSONValue {
        .object([
            ("topic", .string(partition.topic)), ("partition", JSONValue(partition.partition)),
            ("error", .string(error.code.rawValue)), ("message", .string(error.message)),
        ])
    }

    /// Throws a failure that describes the first rejected partition, if there is one.
    static func throwIfAny(_ rejections: [PartitionError]) throws(CommandFailure) {
        guard let first = rejections.first else { return }
        throw CommandFailure(
            "\(first.partition): \(first.error.message)"
                + (rejections.count > 1 ? " (and \(rejections.count - 1) more)" : ""))
    }
}
