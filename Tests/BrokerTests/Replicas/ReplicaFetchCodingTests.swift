import Essentials
import NIOCore
import PeerProtos
import Replication
import SwiftProtobuf
import Testing

@testable import Replicas

@Suite("Replica fetch messages")
struct ReplicaFetchCodingTests {
    private let id = TopicPartition(topic: TopicID(high: 1, low: 2), partition: 3)

    @Test func protobufDecodesAHandEncodedRequest() throws {
        let position = PartitionFollower.Position(
            leaderEpoch: 4, offset: 100, lastFetchedEpoch: .none, durableEnd: 90,
            logStartOffset: 10, highWatermark: 80)
        let bytes = ReplicaFetchCoding.encode(
            ReplicaFetchRequest(
                clusterID: "cluster", follower: 7, brokerEpoch: 55, maxBytes: 1 << 20,
                updates: [
                    FollowerUpdate(id: id, position: position, fetchID: 1 << 40, credit: 9),
                    FollowerUpdate(leaving: id),
                ], servedBytes: 1 << 33, streamID: 2))
        let wire = try WireReplicaFetchRequest(serializedBytes: Array(bytes.readableBytesView))
        #expect(wire.clusterID == "cluster")
        #expect(wire.replicaID == 7)
        #expect(wire.brokerEpoch == 55)
        #expect(wire.maxBytes == 1 << 20)
        #expect(wire.servedBytes == 1 << 33)
        #expect(wire.streamID == 2 && wire.partitions.map(\.creditBytes) == [9, 0])
        let partition = try #require(wire.partitions.first)
        #expect(Array(partition.topicID) == id.topic.bytes)
        #expect(partition.partition == 3)
        #expect(partition.leaderEpoch == 4)
        #expect(partition.fetchOffset == 100)
        #expect(partition.lastFetchedEpoch == -1)
        #expect(partition.durableOffset == 90)
        #expect(partition.logStartOffset == 10)
        #expect(partition.highWatermark == 80)
        #expect(wire.partitions.map(\.fetchID) == [1 << 40, 0])
        #expect(wire.partitions.map(\.isRemoved) == [false, true])

        let request = try ReplicaFetchCoding.decodeRequest(bytes)
        #expect(request.clusterID == "cluster" && request.follower == 7)
        #expect(request.servedBytes == 1 << 33)
        #expect(request.streamID == 2 && request.updates.map(\.credit) == [9, 0])
        #expect(request.updates.map(\.id) == [id, id])
        #expect(request.updates.first?.position == position)
        #expect(request.updates.map(\.fetchID) == [1 << 40, 0])
        #expect(request.updates.map(\.isLeaving) == [false, true])
    }

    @Test func aPurgeIsOutOfRangeForFollowersThatDoNotKnowIt() throws {
        let response = FollowerResponse(
            id: id, leaderEpoch: 5, fetchOffset: 20, highWatermark: 30, logStartOffset: 1,
            hasMore: false, content: .purged)
        let message = try #require(ReplicaFetchCoding.encode([response]).first)
        let wire = try WireReplicaFetchResponse(serializedBytes: Array(message.readableBytesView))
        #expect(wire.partitions[0].error == "OFFSET_OUT_OF_RANGE" && wire.partitions[0].isPurged)
        let content = try ReplicaFetchCoding.decodeResponses(message).partitions.first?.content
        if case .purged? = content { return }
        Issue.record("decoded as \(String(describing: content))")
    }

    @Test func responsesKeepEachPartitionsBytesApart() throws {
        let other = TopicPartition(topic: TopicID(high: 9, low: 9), partition: 0)
        func response(_ id: TopicPartition, _ content: FollowerResponse.Content) -> FollowerResponse
        {
            FollowerResponse(
                id: id, leaderEpoch: 5, fetchOffset: 20, highWatermark: 30, logStartOffset: 1,
                hasMore: true, content: content, fetchID: 7, keepsFetchOpen: true)
        }
        let pieces = ReplicaFetchCoding.encode([
            response(id, .batches(ByteBuffer(string: "abc"))),
            response(other, .diverging(EpochEnd(epoch: 3, endOffset: 17))),
            response(other, .failed(.fencedLeaderEpoch)),
            response(other, .batches(ByteBuffer(string: "defg"))),
        ])
        var message = ByteBuffer()
        for piece in pieces { message.writeImmutableBuffer(piece) }
        let wire = try WireReplicaFetchResponse(serializedBytes: Array(message.readableBytesView))
        #expect([UInt8](wire.recordBatches) == Array("abcdefg".utf8))
        #expect(wire.partitions.map(\.size) == [3, 0, 0, 4])
        #expect(wire.acceptsParallelStreams && wire.partitions[0].keepsFetchOpen)
        #expect(wire.partitions[1].divergingEpoch == 3)
        #expect(wire.partitions[2].error == "FENCED_LEADER_EPOCH")

        let responses = try ReplicaFetchCoding.decodeResponses(message).partitions
        #expect(responses.map(\.id) == [id, other, other, other])
        #expect(responses.allSatisfy { $0.hasMore && $0.fetchOffset == 20 && $0.fetchID == 7 })
        guard case .batches(let bytes) = responses[3].content else {
            Issue.record("no batches")
            return
        }
        #expect(String(buffer: bytes) == "defg")
    }

    @Test("D15: truncated and random messages are rejected without a crash")
    func malformedMessagesAreRejected() {
        var generator = SeededGenerator(seed: 7)
        for _ in 0..<2_000 {
            let count = Int.random(in: 0..<60, using: &generator)
            let bytes = (0..<count).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
            _ = try? ReplicaFetchCoding.decodeResponses(ByteBuffer(bytes: bytes))
            _ = try? ReplicaFetchCoding.decodeRequest(ByteBuffer(bytes: bytes))
        }
        var truncated = ByteBuffer()
        let response = FollowerResponse(
            id: id, leaderEpoch: 5, fetchOffset: 20, highWatermark: 30, logStartOffset: 1,
            hasMore: false, content: .batches(ByteBuffer(string: "abcdef")))
        for piece in ReplicaFetchCoding.encode([response]) { truncated.writeImmutableBuffer(piece) }
        truncated.moveWriterIndex(to: truncated.writerIndex - 1)
        #expect(throws: (any Error).self) { try ReplicaFetchCoding.decodeResponses(truncated) }
    }
}
