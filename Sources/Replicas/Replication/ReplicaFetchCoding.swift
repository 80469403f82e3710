package import Essentials
package import NIOCore
import RPC
import Replication

/// A hand-written codec for `millrace/internal/v1/replica.proto`, which never joins or copies record bytes.
package enum ReplicaFetchCoding {
    // MARK: Requests

    package static func encode(_ request: ReplicaFetchRequest) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: 64 + 80 * request.updates.count)
        buffer.writeProtobufHead(1, length: request.clusterID.utf8.count)
        buffer.writeString(request.clusterID)
        buffer.writeProtobufField(2, varint: Int64(request.follower.rawValue))
        buffer.writeProtobufField(3, varint: request.brokerEpoch.rawValue)
        buffer.writeProtobufField(4, varint: Int64(request.maxBytes))
        var entry = ByteBufferAllocator().buffer(capacity: 96)
        for update in request.updates {
            let position = update.position
            entry.clear()
            entry.writePartition(update.id)
            entry.writeProtobufField(3, varint: Int64(position.leaderEpoch.rawValue))
            entry.writeProtobufField(4, varint: position.offset.rawValue)
            entry.writeProtobufField(5, varint: Int64(position.lastFetchedEpoch.rawValue))
            entry.writeProtobufField(6, varint: position.durableEnd.rawValue)
            entry.writeProtobufField(7, varint: position.logStartOffset.rawValue)
            entry.writeProtobufField(8, varint: position.highWatermark.rawValue)
            if update.fetchID > 0 {
                entry.writeProtobufField(9, varint: Int64(bitPattern: update.fetchID))
            }
            if update.isLeaving { entry.writeProtobufField(10, varint: 1) }
            if update.credit > 0 { entry.writeProtobufField(11, varint: Int64(update.credit)) }
            buffer.writeProtobufHead(6, length: entry.readableBytes)
            buffer.writeImmutableBuffer(entry)
        }
        if request.servedBytes > 0 { buffer.writeProtobufField(7, varint: request.servedBytes) }
        if request.streamID > 0 { buffer.writeProtobufField(8, varint: Int64(request.streamID)) }
        return buffer
    }

    /// Decodes a request; throws `invalidRequest` if it is malformed.
    package static func decodeRequest(_ message: ByteBuffer) throws(Failure) -> ReplicaFetchRequest
    {
        var reader = ProtobufReader(message)
        var request = ReplicaFetchRequest(
            clusterID: "", follower: -1, brokerEpoch: .none, maxBytes: 0, updates: [])
        var entries: [ByteBuffer] = []
        while let (number, value) = reader.nextField() {
            switch (number, value) {
            case (1, .bytes(let text)): request.clusterID = String(buffer: text)
            case (2, .varint(let bits)):
                request.follower = NodeID(Int32(truncatingIfNeeded: bits))
            case (3, .varint(let bits)):
                request.brokerEpoch = BrokerEpoch(Int64(bitPattern: bits))
            case (4, .varint(let bits)):
                request.maxBytes = Int(clamping: Int64(bitPattern: bits))
            case (6, .bytes(let entry)): entries.append(entry)
            case (7, .varint(let bits)): request.servedBytes = max(0, Int64(bitPattern: bits))
            case (8, .varint(let bits)): request.streamID = Int(clamping: bits)
            default: break
            }
        }
        guard !reader.isMalformed, request.follower >= 0 else { throw malformed }
        request.maxBytes = min(max(1, request.maxBytes), 48 << 20)
        request.updates.reserveCapacity(entries.count)
        for entry in entries { request.updates.append(try decodeUpdate(entry)) }
        return request
    }

    private static func decodeUpdate(_ entry: ByteBuffer) throws(Failure) -> FollowerUpdate {
        var reader = ProtobufReader(entry)
        var id = PartitionID()
        var position = PartitionFollower.Position(
            leaderEpoch: 0, offset: 0, lastFetchedEpoch: 0, durableEnd: 0, logStartOffset: 0,
            highWatermark: 0)
        var fetchID: UInt64 = 0
        var isLeaving = false
        var credit = 0
        while let (number, value) = reader.nextField() {
            if id.take(number, value) { continue }
            guard case .varint(let bits) = value else { continue }
            let offset = Offset(Int64(bitPattern: bits))
            let epoch = LeaderEpoch(Int32(truncatingIfNeeded: bits))
            switch number {
            case 3: position.leaderEpoch = epoch
            case 4: position.offset = offset
            case 5: position.lastFetchedEpoch = epoch
            case 6: position.durableEnd = offset
            case 7: position.logStartOffset = offset
            case 8: position.highWatermark = offset
            case 9: fetchID = bits
            case 10: isLeaving = bits != 0
            case 11: credit = Int(clamping: bits)
            default: break
            }
        }
        guard !reader.isMalformed, let partition = id.value, position.offset >= 0,
            position.durableEnd >= 0
        else { throw malformed }
        return FollowerUpdate(
            id: partition, position: position, fetchID: fetchID, isLeaving: isLeaving,
            credit: credit)
    }

    // MARK: Responses

    /// Encodes a message as a header, followed by each partition's batches unchanged.
    package static func encode(_ responses: [FollowerResponse]) -> [ByteBuffer] {
        var head = ByteBufferAllocator().buffer(capacity: 16 + 80 * responses.count)
        var chunks: [ByteBuffer] = []
        var size = 0
        var entry = ByteBufferAllocator().buffer(capacity: 96)
        for response in responses {
            entry.clear()
            entry.writePartition(response.id)
            entry.writeProtobufField(4, varint: Int64(response.leaderEpoch.rawValue))
            entry.writeProtobufField(5, varint: response.highWatermark.rawValue)
            entry.writeProtobufField(6, varint: response.logStartOffset.rawValue)
            switch response.content {
            case .failed(let code):
                entry.writeError(code)
            case .purged:
                // A 0.9.0 follower ignores the flag, and restarts its log because of the error.
                entry.writeError(.offsetOutOfRange)
                entry.writeProtobufField(13, varint: 1)
            case .diverging(let end):
                entry.writeProtobufField(7, varint: Int64(end.epoch.rawValue))
                entry.writeProtobufField(8, varint: end.endOffset.rawValue)
            case .batches(let bytes):
                entry.writeProtobufField(10, varint: Int64(bytes.readableBytes))
                size += bytes.readableBytes
                if bytes.readableBytes > 0 { chunks.append(bytes) }
            }
            entry.writeProtobufField(9, varint: response.fetchOffset.rawValue)
            if response.hasMore { entry.writeProtobufField(11, varint: 1) }
            if response.fetchID > 0 {
                entry.writeProtobufField(12, varint: Int64(bitPattern: response.fetchID))
            }
            if response.keepsFetchOpen { entry.writeProtobufField(14, varint: 1) }
            head.writeProtobufHead(1, length: entry.readableBytes)
            head.writeImmutableBuffer(entry)
        }
        head.writeProtobufField(2, varint: 1)
        if size > 0 { head.writeProtobufHead(15, length: size) }
        return [head] + chunks
    }

    /// Decodes a message into responses whose batches are slices of it; throws `invalidRequest` if it is malformed.
    package static func decodeResponses(_ message: ByteBuffer) throws(Failure)
        -> ReplicaFetchResponse
    {
        var reader = ProtobufReader(message)
        var responses: [(response: FollowerResponse, size: Int)] = []
        var batches = ByteBuffer()
        var acceptsParallelStreams = false
        while let (number, value) = reader.nextField() {
            switch (number, value) {
            case (1, .bytes(let entry)): responses.append(try decodeResponse(entry))
            case (2, .varint(let bits)): acceptsParallelStreams = bits != 0
            case (15, .bytes(let bytes)): batches = bytes
            default: break
            }
        }
        guard !reader.isMalformed else { throw malformed }
        var result: [FollowerResponse] = []
        result.reserveCapacity(responses.count)
        for (response, size) in responses {
            var response = response
            if case .batches = response.content {
                guard let bytes = batches.readSlice(length: size) else { throw malformed }
                response.content = .batches(bytes)
            }
            result.append(response)
        }
        guard batches.readableBytes == 0 else { throw malformed }
        return ReplicaFetchResponse(
            partitions: result, acceptsParallelStreams: acceptsParallelStreams)
    }

    private static func decodeResponse(
        _ entry: ByteBuffer
    ) throws(Failure) -> (response: FollowerResponse, size: Int) {
        var reader = ProtobufReader(entry)
        var id = PartitionID()
        var response = FollowerResponse(
            id: TopicPartition(topic: .zero, partition: 0), leaderEpoch: .none, fetchOffset: -1,
            highWatermark: 0, logStartOffset: 0, hasMore: false, content: .batches(ByteBuffer()))
        var size = 0
        var error: ErrorCode?
        var isPurged = false
        var divergingEpoch: LeaderEpoch?
        var divergingEnd: Offset = 0
        while let (number, value) = reader.nextField() {
            if id.take(number, value) { continue }
            switch (number, value) {
            case (3, .bytes(let name)) where name.readableBytes > 0:
                error = ErrorCode(name: String(buffer: name)) ?? .unknownServerError
            case (4, .varint(let bits)):
                response.leaderEpoch = LeaderEpoch(Int32(truncatingIfNeeded: bits))
            case (5, .varint(let bits)):
                response.highWatermark = Offset(Int64(bitPattern: bits))
            case (6, .varint(let bits)):
                response.logStartOffset = Offset(Int64(bitPattern: bits))
            case (7, .varint(let bits)):
                divergingEpoch = LeaderEpoch(Int32(truncatingIfNeeded: bits))
            case (8, .varint(let bits)): divergingEnd = Offset(Int64(bitPattern: bits))
            case (9, .varint(let bits)): response.fetchOffset = Offset(Int64(bitPattern: bits))
            case (10, .varint(let bits)): size = Int(truncatingIfNeeded: bits)
            case (11, .varint(let bits)): response.hasMore = bits != 0
            case (12, .varint(let bits)): response.fetchID = bits
            case (13, .varint(let bits)): isPurged = bits != 0
            case (14, .varint(let bits)): response.keepsFetchOpen = bits != 0
            default: break
            }
        }
        guard !reader.isMalformed, let partition = id.value, size >= 0, divergingEnd >= 0,
            response.highWatermark >= 0, response.logStartOffset >= 0
        else { throw malformed }
        response.id = partition
        if let error {
            response.content = isPurged ? .purged : .failed(error)
        } else if let divergingEpoch {
            response.content = .diverging(EpochEnd(epoch: divergingEpoch, endOffset: divergingEnd))
        }
        return (response, size)
    }

    private static let malformed = Failure(
        .invalidRequest, "the replica fetch message is malformed")
}

/// Fields 1 and 2 of every entry: topic id and partition.
private struct PartitionID {
    private var topic: TopicID?
    private var partition: Int32 = 0

    var value: TopicPartition? {
        topic.map { TopicPartition(topic: $0, partition: partition) }
    }

    mutating func take(_ number: Int, _ value: ProtobufReader.Value) -> Bool {
        switch (number, value) {
        case (1, .bytes(let bytes)):
            var bytes = bytes
            if bytes.readableBytes == 16, let high = bytes.readInteger(as: UInt64.self),
                let low = bytes.readInteger(as: UInt64.self)
            {
                topic = TopicID(high: high, low: low)
            }
            return true
        case (2, .varint(let bits)):
            partition = Int32(truncatingIfNeeded: bits)
            return true
        default:
            return false
        }
    }
}

extension ByteBuffer {
    fileprivate mutating func writeError(_ code: ErrorCode) {
        writeProtobufHead(3, length: code.name.utf8.count)
        writeString(code.name)
    }

    fileprivate mutating func writePartition(_ id: TopicPartition) {
        writeProtobufHead(1, length: 16)
        writeInteger(id.topic.high)
        writeInteger(id.topic.low)
        writeProtobufField(2, varint: Int64(id.partition))
    }
}
