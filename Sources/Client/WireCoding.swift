import DataProtos
import Essentials
import NIOCore
import RPC
import Records
import SwiftProtobuf

/// Encodes a produce request as a small header followed by the batches' own buffers, without copying them.
enum ProduceRequestCoding {
    static let path = MethodPath.produce

    static func buffers(
        topic: String, partition: Int32, acks: WireAcks, timeout: Duration,
        transactionalID: String = "", batches: [ByteBuffer]
    ) throws(Failure) -> [ByteBuffer] {
        var head = WireProduceRequest()
        head.topic = topic
        head.partition = partition
        head.acks = acks
        head.transactionalID = transactionalID
        head.timeoutMs = Int32(clamping: timeout.milliseconds)
        var buffer = try ByteBuffer.encoding(head)
        let length = batches.reduce(0) { $0 + $1.readableBytes }
        buffer.writeProtobufHead(15, length: length)
        return [buffer] + batches
    }
}

/// A fetch response whose batches are a slice of the received message.
struct FetchResponseView: Sendable {
    static let path = MethodPath.fetch

    var highWatermark: Offset?
    var logStartOffset: Offset?
    var leaderEpoch: LeaderEpoch?
    /// Whether the broker has lost contact with the active controller.
    var isIsolated = false
    /// The preferred read replica, which is returned instead of records.
    var preferredReplica: NodeID?
    var batches = ByteBuffer()
    /// The aborted transactions, whose records are skipped.
    var aborted = AbortedRecords()

    /// Decodes a `FetchResponse`, skipping unknown fields.
    ///
    /// - Throws: `CORRUPT_MESSAGE` if the bytes are not a valid protobuf message.
    init(decoding message: ByteBuffer) throws(MillraceError) {
        var reader = ProtobufReader(message)
        while let field = reader.nextField() {
            switch (field.number, field.value) {
            case (1, .varint(let value)):
                highWatermark = Offset(Int64(bitPattern: value))
            case (2, .varint(let value)):
                logStartOffset = Offset(Int64(bitPattern: value))
            case (3, .varint(let value)):
                leaderEpoch = LeaderEpoch(Int32(truncatingIfNeeded: Int64(bitPattern: value)))
            case (6, .bytes(let bytes)):
                Self.add(bytes, to: &aborted)
            case (8, .varint(let value)):
                isIsolated = value > 0
            case (9, .varint(let value)):
                preferredReplica = NodeID(Int32(truncatingIfNeeded: Int64(bitPattern: value)))
            case (15, .bytes(let bytes)):
                batches = bytes
            default:
                break
            }
        }
        if reader.isMalformed {
            throw MillraceError(
                .corruptMessage, "the broker's fetch response is not a valid message")
        }
    }

    /// Adds an `AbortedTransaction`, treating unreadable fields as 0.
    private static func add(_ message: ByteBuffer, to aborted: inout AbortedRecords) {
        var reader = ProtobufReader(message)
        var values: [Int64] = [0, 0, 0]
        while let field = reader.nextField() {
            guard case .varint(let value) = field.value, (1...3).contains(field.number) else {
                continue
            }
            values[Int(field.number) - 1] = Int64(bitPattern: value)
        }
        aborted.add(producerID: values[0], from: Offset(values[1]), to: Offset(values[2]))
    }
}

extension ByteBuffer {
    static func encoding(_ message: some Message) throws(Failure) -> ByteBuffer {
        do {
            let bytes: [UInt8] = try message.serializedBytes()
            return ByteBuffer(bytes: bytes)
        } catch {
            throw Failure(.invalidRequest, "cannot encode the request: \(error)")
        }
    }

    func decoding<Response: Message>(_ type: Response.Type) throws(Failure) -> Response {
        do {
            return try Response(serializedBytes: Array(readableBytesView))
        } catch {
            throw Failure(.corruptMessage, "the response is not a valid message: \(error)")
        }
    }
}
