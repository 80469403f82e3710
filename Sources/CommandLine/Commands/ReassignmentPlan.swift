import Controller
import Essentials
import FoundationEssentials
import Millrace

/// Which partitions are to have which other brokers, and how much has to be copied for that.
struct ReassignmentPlan {
    typealias Move = ReassignmentPlanner.Move

    let moves: [Move]
    /// Explicit assignments that move nothing, and only pin their partitions.
    var unchanged: [Millrace.PartitionReassignment] = []

    /// Bytes that brokers copy from one another.
    var bytes: Int64 { moves.reduce(0) { $0 + $1.bytes * Int64($1.added.count) } }

    var requests: [Millrace.PartitionReassignment] {
        moves.map { move in
            Millrace.PartitionReassignment(
                topic: move.topic, partition: move.partition, replicas: move.to.map(\.rawValue))
        }
    }

    /// The brokers that partitions have in the end.
    var targets: [Millrace.TopicPartition: [Int32]] {
        var targets: [Millrace.TopicPartition: [Int32]] = [:]
        for move in moves {
            targets[.init(topic: move.topic, partition: move.partition)] = move.to.map(\.rawValue)
        }
        return targets
    }

    /// So many of the moves are shown to people.
    private static let maxLines = 40

    var lines: [String] {
        var table = Table("PARTITION", "FROM", "TO", "COPIED BY", "BYTES")
        for move in moves.prefix(Self.maxLines) {
            table.add(
                "\(move.topic)-\(move.partition)", idList(move.from), idList(move.to),
                idList(move.added), byteText(move.bytes * Int64(move.added.count)))
        }
        let rest = moves.count - Self.maxLines
        return table.lines + (rest > 0 ? ["and \(rest) more"] : [])
            + ["To change: \(counted(moves.count, "partition")). To copy: \(byteText(bytes))."]
    }

    /// In the form that Kafka's tools write and read, with more in it; `--plan` reads it.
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

    /// Reads a plan as Kafka's tools and `--dry-run --output json` write it.
    static func read(
        _ path: String
    ) throws(CommandFailure) -> [Millrace.PartitionReassignment] {
        let text = Data(try readText(of: path).utf8)
        guard let file = try? JSONDecoder().decode(File.self, from: text) else {
            throw CommandFailure(
                #"\#(path) is not a plan such as {"partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2]}]}"#
            )
        }
        return file.partitions.map {
            Millrace.PartitionReassignment(
                topic: $0.topic, partition: $0.partition, replicas: $0.replicas)
        }
    }
}

/// Where everything is, as a plan begins with it.
struct ClusterPlacement {
    let topics: [TopicDescription]
    private let brokers: [Millrace.NodeDescription]
    /// What one replica of each partition takes.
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
                // What is under way already counts as done.
                let replicas =
                    partition.targetReplicas.isEmpty ? partition.replicas : partition.targetReplicas
                return ReassignmentPlanner.Partition(
                    topic: topic.name, number: partition.partition,
                    replicas: replicas.map { NodeID($0) },
                    load: PartitionLoad(size: sizes[name] ?? 0), mayMove: !partition.isPinned)
            }
        }
    }

    private var candidates: [ReassignmentPlanner.Broker] {
        brokers.map { broker in
            ReassignmentPlanner.Broker(
                id: NodeID(broker.id), rack: broker.rack,
                takesReplicas: broker.isFenced != true && !broker.isCordoned)
        }
    }

    private var planner: ReassignmentPlanner {
        ReassignmentPlanner(brokers: candidates, partitions: partitions)
    }

    /// What somebody has written down, as a plan.
    func plan(
        _ requests: [Millrace.PartitionReassignment]
    ) throws(CommandFailure) -> ReassignmentPlan {
        var known: [Millrace.TopicPartition: ReassignmentPlanner.Partition] = [:]
        for partition in partitions {
            known[.init(topic: partition.topic, partition: partition.number)] = partition
        }
        var moves: [ReassignmentPlan.Move] = []
        var unchanged: [Millrace.PartitionReassignment] = []
        for request in requests {
            let name = Millrace.TopicPartition(topic: request.topic, partition: request.partition)
            guard let partition = known[name] else {
                throw CommandFailure("there is no partition \(name)")
            }
            let replicas = request.replicas.map { NodeID($0) }
            guard replicas != partition.replicas else {
                unchanged.append(request)
                continue
            }
            moves.append(
                ReassignmentPlan.Move(
                    topic: request.topic, partition: request.partition, from: partition.replicas,
                    to: replicas, bytes: partition.load.size))
        }
        return ReassignmentPlan(moves: moves, unchanged: unchanged)
    }

    /// Has one worked out: to empty brokers, for another number of replicas, or, without either, for an even load.
    ///
    /// - Parameter topics: those that get other numbers of replicas; all if there are none.
    func plan(
        draining brokers: [Int32], replicationFactor: Int?, topics names: [String]
    ) throws -> ReassignmentPlan {
        for id in brokers where !self.brokers.contains(where: { $0.id == id }) {
            throw CommandFailure("the cluster has no broker \(id)")
        }
        let known = Set(topics.map(\.name))
        for name in names where !known.contains(name) {
            throw CommandFailure("there is no topic '\(name)'")
        }
        let moves: [ReassignmentPlan.Move]
        do throws(Failure) {
            if !brokers.isEmpty {
                moves = try planner.drain(Set(brokers.map { NodeID($0) }))
            } else if let replicationFactor {
                moves = try planner.setReplicationFactor(
                    replicationFactor, of: names.isEmpty ? known : Set(names))
            } else {
                moves = Balancer(brokers: candidates, partitions: partitions).plan(.none).moves
            }
        } catch {
            throw CommandFailure(error.message)
        }
        return ReassignmentPlan(moves: moves)
    }
}
