import Foundation
import Testing

extension ClusterTests {
    /// The commands that assign replicas manually and list unhealthy partitions.
    @Suite struct PlacementCommandTests {
        private struct Listing: Decodable {
            struct Partition: Decodable { var partition: Int }
            var partitions: [Partition]
        }

        /// The numbers of the partitions that a command lists; the cluster has one topic.
        private func listed(
            _ command: String, _ subcommand: String, _ flag: String, _ cluster: Cluster
        ) async throws -> [Int] {
            let listing = try await cluster.millrace(command, subcommand, flag, as: Listing.self)
            return listing.partitions.map(\.partition).sorted()
        }

        private func replicas(_ cluster: Cluster) async throws -> [[Int]] {
            try await cluster.describe("t").partitions.map(\.replicas)
        }

        @Test func anOperatorAssignsReplicasAndListsUnhealthyPartitions() async throws {
            // Disable automatic balancing, so that only commands cause changes.
            let settings = ["auto.balance.enable=false", "auto.leader.rebalance.enable=false"]
            try await Cluster.with(brokers: 3, settings: settings) { cluster in
                try await cordonAndRebalance(cluster)
                try await executeAPlan(cluster)
                try await cluster.kill(3)
                try await listUnhealthyPartitions(cluster)
                try await startAndCancelAReassignment(cluster)
                try cluster.restart(3)
                try await cluster.awaitRestarted(3)
                try await electPreferredLeaders(cluster)
            }
        }

        private func cordonAndRebalance(_ cluster: Cluster) async throws {
            for broker in ["2", "3"] { try await cluster.millrace("cluster", "cordon", broker) }
            try await cluster.millrace(
                "topic", "create", "t", "--partitions", "3", "--replication-factor", "1")
            let placed: [[Int]] = try await replicas(cluster)
            #expect(placed == [[1], [1], [1]])
            for broker in ["2", "3"] { try await cluster.millrace("cluster", "uncordon", broker) }
            // The broker that computes the plan may not know yet that the others are uncordoned.
            try await eventually(within: .seconds(60), "each broker has a partition") {
                try await cluster.millrace("partition", "reassign", "--rebalance")
                let brokers = try await replicas(cluster).flatMap { $0 }
                return brokers.sorted() == [1, 2, 3]
            }
        }

        /// Leaves partitions with three replicas, two and one, all of which prefer broker 3.
        private func executeAPlan(_ cluster: Cluster) async throws {
            let plan = """
                {"version": 1, "partitions": [
                    {"topic": "t", "partition": 0, "replicas": [3, 1, 2]},
                    {"topic": "t", "partition": 1, "replicas": [3, 1]},
                    {"topic": "t", "partition": 2, "replicas": [3]}]}
                """
            let file = cluster.directory.appendingPathComponent("plan.json")
            try Data(plan.utf8).write(to: file)
            try await cluster.millrace("partition", "reassign", "--plan", file.path)
            let planned: [[Int]] = [[3, 1, 2], [3, 1], [3]]
            try await eventually(within: .seconds(60), "the planned replicas are in sync") {
                let partitions = try await cluster.describe("t").partitions
                return partitions.map(\.replicas) == planned
                    && partitions.allSatisfy { $0.isr.count == $0.replicas.count }
            }
            try await releaseAndPinAgain(cluster)
            // A partition with one replica still needs only that one.
            try await cluster.millrace("topic", "alter", "t", "--config", "min.insync.replicas=2")
        }

        private func releaseAndPinAgain(_ cluster: Cluster) async throws {
            func awaitPinned(_ list: String) async throws {
                try await eventually(within: .seconds(60), "partitions \(list) are pinned") {
                    try await cluster.millrace("topic", "describe", "t")
                        .contains("Pinned partitions: \(list).")
                }
            }
            try await awaitPinned("0,1,2")
            try await eventually(within: .seconds(60), "partition 2 is released") {
                try await cluster.millrace("partition", "reassign", "t:2", "--unpin")
                    .contains("No matching partitions are pinned")
            }
            try await awaitPinned("0,1")
            // An assignment pins its partition even if no replica moves.
            try await cluster.millrace("partition", "reassign", "t:2", "--to", "3")
            try await awaitPinned("0,1,2")
        }

        private func listUnhealthyPartitions(_ cluster: Cluster) async throws {
            let expected: [(flag: String, partitions: [Int])] = [
                ("--under-replicated", [0, 1, 2]), ("--under-min-isr", [1, 2]), ("--offline", [2]),
            ]
            for (flag, partitions) in expected {
                try await eventually(within: .seconds(60), "\(flag) lists \(partitions)") {
                    try await listed("topic", "list", flag, cluster) == partitions
                }
            }
            // Without the config, each partition uses the default for its replication factor.
            try await cluster.millrace(
                "topic", "alter", "t", "--delete-config", "min.insync.replicas")
            try await eventually(within: .seconds(60), "one of two replicas is enough") {
                try await listed("topic", "list", "--under-min-isr", cluster) == [2]
            }
        }

        /// The partition has no leader to copy from, so its reassignment cannot complete before it is cancelled.
        private func startAndCancelAReassignment(_ cluster: Cluster) async throws {
            try await cluster.millrace("partition", "reassign", "t:2", "--to", "1", "--no-wait")
            try await eventually(within: .seconds(60), "the move is under way") {
                try await listed("partition", "reassign", "--status", cluster) == [2]
            }
            try await eventually(within: .seconds(60), "the move is cancelled") {
                try await cluster.millrace("partition", "reassign", "--cancel")
                return try await replicas(cluster).last == [3]
            }
        }

        private func electPreferredLeaders(_ cluster: Cluster) async throws {
            try await eventually(within: .seconds(60), "nothing is lacking") {
                try await listed("topic", "list", "--under-replicated", cluster).isEmpty
            }
            try await eventually(within: .seconds(60), "broker 3 leads again") {
                // The command fails if the broker has fallen out of sync again for a moment.
                _ = try await cluster.attempt("partition", "elect", "t")
                return try await cluster.describe("t").partitions.allSatisfy { $0.leader == 3 }
            }
        }
    }
}
