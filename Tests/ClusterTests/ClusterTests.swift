import Testing

/// Tests with real processes, one cluster at a time.
@Suite(.serialized, .timeLimit(.minutes(5)))
struct ClusterTests {}

/// The output of `topic describe --output json`.
struct TopicDescription: Decodable {
    struct Partition: Decodable {
        var partition: Int
        var leader: Int?
        var leaderEpoch: Int
        var replicas: [Int]
        var isr: [Int]
    }

    var name: String
    var topicId: String
    var partitions: [Partition]
}

/// The output of `quorum status --output json`.
struct QuorumStatus: Decodable {
    struct Replica: Decodable {
        var id: Int
    }

    var clusterId: String
    var leaderId: Int
    var leaderEpoch: Int
    var voters: [Replica]
    var observers: [Replica]
}

extension Cluster {
    func describe(_ topic: String) async throws -> TopicDescription {
        try await millrace("topic", "describe", topic, as: TopicDescription.self)
    }

    func quorum() async throws -> QuorumStatus {
        try await millrace("quorum", "status", as: QuorumStatus.self)
    }
}
