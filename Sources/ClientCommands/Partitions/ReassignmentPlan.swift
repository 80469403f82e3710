import CommandSupport
import Controller
import Essentials
import FoundationEssentials
import Millrace

/// The target replicas of the partitions to reassign, and the number of bytes to copy.
struct ReassignmentPlan {
    typealias Move = ReassignmentPlanner.Move

    let moves: [Move]
    /// Explicit assignments that move nothing, and only pin their partitions.
    var pinOnlyRequests: [Millrace.PartitionReassignment] = []

    /// The total bytes that the new replicas must copy.
    var bytes: Int64 { moves.reduce(0) { $0 + $1.bytes * Int64($1.added.count) } }

    var requests: [Millrace.PartitionReassignment] {
        moves.map { move in
            Millrace.PartitionReassignment(
                topic: move.topic, partition: move.partition, replicas: move.to.map(\.rawValue))
        }
    }

    /// The target replicas of each partition.
    var targets: [Millrace.TopicPartition: [Int32]] {
        var targets: [Millrace.TopicPartition: [Int32]] = [:]
        for move in moves {
            targets[.init(topic: move.topic, partition: move.partition)] = move.to.map(\.rawValue)
        }
        return targets
    }

    /// The maximum number of moves in the text output.
    private static let maxLines = 40

    var lines: [String] {
        var table = Table("PARTITION", "FROM", "TO", "ADDING", "BYTES")
        for move in moves.prefix(Self.maxLines) {
            table.add(
                "\(move.topic)-\(move.partition)", idList(move.from), idList(move.to),
                idList(move.added), byteText(move.bytes * Int64(move.added.count)))
        }
        let rest = moves.count - Self.maxLines
        return table.lines + (rest > 0 ? ["and \(rest) more"] : [])
            + ["Plan: reassign \(counted(moves.count, "partition")), copy \(byteText(bytes))."]
    }

    /// The plan in a superset of Kafka's reassignment JSON format, which `--plan` reads.
    var json: JSONValue {
        .object([
            ("version", .integer(1)), ("bytes", JSONValue(bytes)),
            (
                "partitions",
                .array(
                    moves.map { move in
                        .object([
                            ("topic", .string(move.topic)),
                            ("partition", JSONValue(move.partition)),
                            ("replicas", JSONValue(move.to.map(\.rawValue))),
                            ("from", JSONValue(move.from.map(\.rawValue))),
                            ("bytes", JSONValue(move.bytes * Int64(move.added.count))),
                        ])
                    })
            ),
        ])
    }

    // MARK: Files

    private struct File: Decodable {
        struct Partition: Decodable {
            var topic: String
            var partition: Int32
            var replicas: [Int32]
        }

        var partitions: [Partition]
    }

    /// Reads a plan written by Kafka's tools or by `--dry-run --output json`.
    static func read(
        _ path: String
    ) throws(CommandFailure) -> [Millrace.PartitionReassignment] {
        let text = Data(try readText(of: path).utf8)
        guard let file = try? JSONDecoder().decode(File.self, from: text) else {
            throw CommandFailure(
                #"\#(path) is not a reassignment plan; expected {"partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2]}]}"#
            )
        }
        return file.partitions.map {
            Millrace.PartitionReassignment(
                topic: $0.topic, partition: $0.partition, replicas: $0.replicas)
        }
    }
}

/// The current replica placement, from which plans are computed.
struct ClusterPlacement {
    let topics: [TopicDescription]
    private let brokers: [Millrace.NodeDescription]
    /// The size of each partition's largest replica, in bytes.
    private let sizes: [Millrace.TopicPartition: Int64]

    init(by admin: Admin) async throws(MillraceError) {
        topics = try await admin.listTopics()
        brokers = try await admin.describeCluster().nodes.filter { $0.role == .broker }
        var sizes: [Millrace.TopicPartition: Int64] = [:]
        for log in try await admin.describeLogs(ofAll: []) where log.move == nil {
            let name = Millrace.TopicPartition(topic: log.topic, partition: log.partition)
            sizes[name] = max(sizes[name] ?? 0, log.size)
        }
        self.sizes = sizes
    }

    private var partitions: [ReassignmentPlanner.Partition] {
        topics.flatMap { topic in
            topic.partitions.map { partition in
                let name = Millrace.TopicPartition(
                    topic: topic.name, partition: partition.partition)
                // Treat reassignments in progress as completed.
                let replicas =
                    partition.targetReplicas.isEmpty ? partition.replicas : partition.targetReplicas
                return ReassignmentPlanner.Partition(
                    topic: topic.name, number: partition.partition,
                    replicas: replicas.map { NodeID($0) },
                    load: PartitionLoad(size: sizes[name] ?? 0), mayMove: !partition.isPinned)
            }
        }
    }

    private var plannerBrokers: [ReassignmentPlanner.Broker] {
        brokers.map { broker in
            ReassignmentPlanner.Broker(
                id: NodeID(broker.id), rack: broker.rack,
                takesReplicas: broker.isFenced != true && !broker.isCordoned)
        }
    }

    private var planner: ReassignmentPlanner {
        ReassignmentPlanner(brokers: plannerBrokers, partitions: partitions)
    }

    /// Returns the plan for explicit assignments.
    func plan(
        _ requests: [Millrace.PartitionReassignment]
    ) throws(CommandFailure) -> ReassignmentPlan {
        var known: [Millrace.TopicPartition: ReassignmentPlanner.Partition] = [:]
        for partition in partitions {
            known[.init(topic: partition.topic, partition: partition.number)] = partition
        }
        var moves: [ReassignmentPlan.Move] = []
        var pinOnlyRequests: [Millrace.PartitionReassignment] = []
        for request in requests {
            let name = Millrace.TopicPartition(topic: request.topic, partition: request.partition)
            guard let partition = known[name] else {
                throw CommandFailure("partition \(name) does not exist")
            }
            let replicas = request.replicas.map { NodeID($0) }
            guard replicas != partition.replicas else {
                pinOnlyRequests.append(request)
                continue
            }
            moves.append(
                ReassignmentPlan.Move(
                    topic: request.topic, partition: request.partition, from: partition.replicas,
                    to: replicas, bytes: partition.load.size))
        }
        return ReassignmentPlan(moves: moves, pinOnlyRequests: pinOnlyRequests)
    }

    /// Computes a plan that drains brokers, changes the replication factor or, if neither is given, rebalances.
    ///
    /// - Parameter names: The topics whose replication factor changes; empty for all topics.
    func plan(
        draining brokers: [Int32], replicationFactor: Int?, topics names: [String]
    ) throws -> ReassignmentPlan {
        for id in brokers where !self.brokers.contains(where: { $0.id == id }) {
            throw CommandFailure("broker \(id) is not registered; see `millrace cluster`")
        }
        let known = Set(topics.map(\.name))
        for name in names where !known.contains(name) {
            throw CommandFailure("topic '\(name)' does not exist")
        }
        let moves: [ReassignmentPlan.Move]
        do throws(Failure) {
            if !brokers.isEmpty {
                moves = try planner.drain(Set(brokers.map { NodeID($0) }))
            } else if let replicationFactor {
                moves = try planner.setReplicationFactor(
                    replicationFactor, of: names.isEmpty ? known : Set(names))
            } else {
                moves = Balancer(brokers: plannerBrokers, partitions: partitions).plan(.none).moves
            }
        } catch {
            throw CommandFailure(error.message)
        }
        return ReassignmentPlan(moves: moves)
    }
}
