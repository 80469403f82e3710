import BrokerServices
import DataProtos
import Essentials
import NIOCore
import RPC
import Records
import Replicas
import Transactions

/// A `ProduceRequest`, read in place: batches, keys and values are slices of the request.
///
/// Field numbers and names are those of `Protocols/millrace/v1/broker.proto`.
struct ProduceRequestView: Sendable {
    /// A record in the readable form.
    struct Record: Sendable {
        var key: ByteBuffer?
        var value: ByteBuffer?
        var headers: [RecordHeader] = []
        /// Milliseconds since 1970.
        var timestamp: Int64?
    }

    /// The most records and headers in one readable request, each of which takes more memory than its few
    /// bytes of the request.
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

    /// Reads the compact form; `nil` when there is more than that, or the bytes are malformed.
    init?(compact request: ByteBuffer) {
        var reader = ProtobufReader(request)
        // There are eleven fields; whoever sends many is not read on an event loop.
        var fieldCount = 0
        while let field = reader.nextField() {
            fieldCount += 1
            guard field.number != 5, fieldCount <= 16, take(field.number, field.value) else {
                return nil
            }
        }
        if reader.isMalformed { return nil }
    }

    /// Takes one field other than `records`; false if it is malformed.
    mutating func take(_ number: Int, _ value: ProtobufReader.Value) -> Bool {
        switch (number, value) {
        case (1, .bytes(let bytes)):
            guard bytes.isUTF8 else { return false }
            topic = Self.name(bytes)
        case (2, .varint(let value)):
            partition = Int32(truncatingIfNeeded: value)
        case (3, .varint(let value)):
            acks = Acknowledgement(
                WireAcks(rawValue: Int(truncatingIfNeeded: value)) ?? .unspecified)
        case (4, .varint(let value)):
            timeoutMilliseconds = Int32(truncatingIfNeeded: value)
        case (6, .bytes(let bytes)):
            guard bytes.isUTF8 else { return false }
            transactionalID = Self.name(bytes)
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

    /// - Throws: `INVALID_REQUEST` for terms that make no sense.
    func terms() throws(Failure) -> WriteTerms {
        guard partition != nil || expectedEnd == nil && expectedLastSequence == nil else {
            throw Failure(.invalidRequest, "what is expected of a partition needs a `partition`")
        }
        guard producerID != nil || expectedLastSequence == nil else {
            throw Failure(.invalidRequest, "`expected_last_sequence` needs a `producer_id`")
        }
        return WriteTerms(
            transactionalID: transactionalID.isEmpty ? nil : transactionalID,
            producer: try producerID.map { id throws(Failure) in
                try ProducerEpoch(checking: id, producerEpoch)
            },
            expectedEnd: expectedEnd.map { Offset($0) }, expectedLastSequence: expectedLastSequence)
    }

    /// Decodes a name.
    ///
    /// One that is too long is shortened to a length that is still invalid, and cheap to look up (X3).
    static func name(_ bytes: ByteBuffer) -> String {
        bytes.getString(at: bytes.readerIndex, length: min(bytes.readableBytes, 256)) ?? ""
    }

    /// One more record or header has been read.
    static func count(_ count: inout Int) throws(Failure) {
        count += 1
        guard count <= maxRecords else {
            throw Failure(
                .recordListTooLarge,
                "nothing was written: a request with `records` may have \(maxRecords) records and"
                    + " headers; send several, or use `record_batches`")
        }
    }
}
