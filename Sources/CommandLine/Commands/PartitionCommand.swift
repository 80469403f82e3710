import ArgumentParser
import Millrace

/// `millrace partition`: which brokers have partitions, and who leads them.
struct PartitionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "partition",
        abstract: "Move partitions to other brokers, and choose who leads them.",
        subcommands: [PartitionReassignCommand.self, PartitionElectCommand.self])
}

/// `millrace partition elect`: other leaders.
struct PartitionElectCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "elect",
        abstract: "Have partitions led by their preferred replicas, or by the best that is left.",
        discussion: """
            The preferred replica is the first in the list. It leads again by itself a few seconds after it is \
            in sync, unless auto.leader.rebalance.enable is false; this command does not wait for that.

            With --unclean a partition without a leader gets one although no replica is left that certainly has \
            all committed records. The usable replica with the best log leads, and records that only other \
            replicas had are lost; the answer says from which offset on. When such a replica returns, `millrace \
            cluster` shows which committed records it had to give up.
            """)

    @Argument(help: TopicSelection.help)
    var partitions: [TopicSelection] = []

    @Flag(help: "Elect preferred replicas, which is what happens unless --unclean is given.")
    var preferred = false

    @Flag(help: "Elect replicas that may lack committed records, where there is no leader.")
    var unclean = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard !(preferred && unclean) else {
            throw ValidationError("Give one of --preferred and --unclean.")
        }
        guard !unclean || !partitions.isEmpty else {
            throw ValidationError(
                "Name the partitions that may lose records, as in: --unclean orders:3")
        }
    }

    func run() async throws {
        let (elected, refused) = try await client.withClient { client in
            let admin = Admin(client: client)
            var names: [TopicPartition] = []
            for selection in partitions { names += try await selection.names(by: admin) }
            return try await admin.electLeaders(unclean ? .unclean : .preferred, of: names)
        }
        // A partition that has the right leader already does not count as a failure.
        let failures = refused.filter { $0.error.code != "ELECTION_NOT_NEEDED" }
        var lines = elected.map { election in
            "\(election.partition): broker \(election.leader) leads now"
                + (election.lostFrom.map {
                    ", and what was committed from offset \($0) on is lost"
                } ?? "")
        }
        if lines.isEmpty, failures.isEmpty {
            lines = [
                unclean
                    ? "Each of these partitions has a leader"
                    : "Each partition is led by its preferred replica, or has to wait until that is in sync"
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
                                ("lostFrom", JSONValue($0.lostFrom)),
                            ])
                        })
                ), ("refused", .array(refused.map(\.json))),
            ]), text: lines)
        try PartitionRefusal.report(failures)
    }
}

extension PartitionRefusal {
    var json: JSONValue {
        .object([
            ("topic", .string(partition.topic)), ("partition", JSONValue(partition.partition)),
            ("error", .string(error.code.rawValue)), ("message", .string(error.message)),
        ])
    }

    /// - Throws: a failure that names the first of them, if there are any.
    static func report(_ refusals: [PartitionRefusal]) throws(CommandFailure) {
        guard let first = refusals.first else { return }
        throw CommandFailure(
            "\(first.partition): \(first.error.message)"
                + (refusals.count > 1 ? " (and \(refusals.count - 1) more)" : ""))
    }
}
