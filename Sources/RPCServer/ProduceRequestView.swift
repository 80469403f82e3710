import BrokerServices
import DataProtos
import Essentials
import NIOCore
import RPC
import Records
import Replicas
import Transactions

/// A `ProduceRequest` of `broker.proto`, decoded in place: batches, keys and values are slices of the request.
struct ProduceRequestView: Sendable {
    /// A record in the readable form.
    struct Record: Sendable {
        var key: ByteBuffer?
        var value: ByteBuffer?
        var headers: [RecordHeader] = []
        /// Milliseconds since 1970.
        var timestamp: Int64?
    }

    /// The limit on records plus headers in a readable request, since each takes far more memory than request bytes.
    static let maxRecords = 100_000

    var topic = ""
    var partition: Int32?
    var acks = Acknowledgement.all
    var timeoutMilliseconds: Int32 = 0
    var recordBatches = ByteBuffer()
    var records: [Record] = []
    var transactionalID = ""
    var producerID: Int64?
    var producerEpoch: Int32 = 0
    var expectedEnd: Int64?
    var expectedLastSequence: Int32?

    init() {}

    /// Decodes the compact form; returns `nil` for any other or malformed request.
    init?(compact request: ByteBuffer) {
        var reader = ProtobufReader(request)
        // The message has eleven fields; a request that repeats many is decoded off the event loop.
        var fieldCount = 0
        while let field = reader.nextField() {
            fieldCount += 1
            guard field.number != 5, fieldCount <= 16, decodeField(field.number, field.value) else {
                return nil
            }
        }
        if reader.isMalformed { return nil }
    }

    /// Decodes one field other than `records`; returns `false` if it is malformed.
    mutating func decodeField(_ number: Int, _ value: ProtobufReader.Value) -> Bool {
        switch (number, value) {
        case (1, .bytes(let bytes)):
            guard bytes.isUTF8 else { return false }
            topic = Self.decodeName(bytes)
        case (2, .varint(let value)):
            partition = Int32(truncatingIfNeeded: value)
        case (3, .varint(let value)):
            acks = Acknowledgement(
                WireAcks(rawValue: Int(truncatingIfNeeded: value)) ?? .unspecified)
        case (4, .varint(let value)):
            timeoutMilliseconds = Int32(truncatingIfNeeded: value)
        case (6, .bytes(let bytes)):
            guard bytes.isUTF8, let id = try? Self.transactionalID(bytes) else { return false }
            transactionalID = id
        case (7, .varint(let value)):
            producerID = Int64(bitPattern: value)
        case (8, .varint(let value)):
            producerEpoch = Int32(truncatingIfNeeded: value)
        case (9, .varint(let value)):
            expectedEnd = Int64(bitPattern: value)
        case (10, .varint(let value)):
            expectedLastSequence = Int32(truncatingIfNeeded: value)
        case (15, .bytes(let bytes)):
            recordBatches = bytes
        default:
            break
        }
        return true
    }

    /// - Throws: `INVALID_REQUEST` for an inconsistent combination of options.
    func appendOptions() throws(Failure) -> AppendOptions {
        guard partition != nil || expectedEnd == nil && expectedLastSequence == nil else {
            throw Failure(
                .invalidRequest,
                "`expected_end_offset` and `expected_last_sequence` require a `partition`")
        }
        guard producerID != nil || expectedLastSequence == nil else {
            throw Failure(.invalidRequest, "`expected_last_sequence` requires a `producer_id`")
        }
        return AppendOptions(
            transactionalID: transactionalID.isEmpty ? nil : transactionalID,
            producer: try producerID.map { id throws(Failure) in
                try ProducerEpoch(checking: id, producerEpoch)
            },
            expectedEnd: expectedEnd.map { Offset($0) }, expectedLastSequence: expectedLastSequence)
    }

    /// Decodes a name, truncating an overlong one to a length that is still invalid but cheap to look up (X3).
    static func decodeName(_ bytes: ByteBuffer) -> String {
        bytes.getString(at: bytes.readerIndex, length: min(bytes.readableBytes, 256)) ?? ""
    }

    /// Decodes a transactional id, within the limits for all strings of a request (X3).
    static func transactionalID(_ bytes: ByteBuffer) throws(Failure) -> String {
        guard bytes.readableBytes <= RequestCost.maxStringBytes else {
            throw Failure(.invalidRequest, "\(RequestCost.Refusal.stringTooLong)")
        }
        let id = String(buffer: bytes)
        guard id.isCheapToCompare else {
            throw Failure(.invalidRequest, "\(RequestCost.Refusal.tooManyCombiningMarks)")
        }
        return id
    }

    /// Counts one more record or header (X3: decoded lists are bounded).
    static func countRecordOrHeader(_ count: inout Int) throws(Failure) {
        count += 1
        guard count <= maxRecords else {
            throw Failure(
                .recordListTooLarge,
                "nothing was written: a request with `records` may have at most \(maxRecords) records and"
                    + " headers; split the request, or use `record_batches`")
        }
    }
}
