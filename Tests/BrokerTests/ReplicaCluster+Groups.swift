import Coordination
import Essentials
import Groups
import KafkaWire
import Metadata
import NIOCore
import Testing

@testable import Replicas

extension ReplicaCluster {
    /// The partition of `__consumer_offsets` that coordinates a group.
    func offsetsPartition(of group: String) throws -> TopicPartition {
        let topic = topicID(InternalTopics.consumerOffsets)
        return TopicPartition(
            topic: try #require(topic), partition: coordinatingPartition(of: group, count: 2))
    }

    /// Returns the group's coordinator according to the metadata.
    func coordinator(of group: String) throws -> NodeID {
        let state = try partition(try offsetsPartition(of: group))
        return try #require(state.leader)
    }

    /// Creates `__consumer_offsets`, and waits until all brokers know it and its leaders have loaded their groups.
    ///
    /// A broker lets a client wait only a few seconds for that, which is too short on a busy machine.
    func startCoordinators() async throws {
        try createOffsetsTopic()
        // These two groups are in different partitions.
        for group in ["g", "h"] {
            let id = try offsetsPartition(of: group)
            for broker in try partition(id).replicas {
                try await manager(broker).controlLoop.submit {}.get()
            }
            let leader = try coordinator(of: group)
            try await awaitLeader(leader, of: id)
            try await KafkaTestClient.with(port: try port(leader)) { client in
                try await eventually("\(leader) has loaded its groups") {
                    let response = try await client.roundTrip(
                        Kafka.OffsetFetch.self, .init(groups: [.init(groupID: group)]))
                    return response.groups.allSatisfy { $0.error == nil }
                }
            }
        }
    }
}
