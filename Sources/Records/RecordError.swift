package import Essentials

/// An error in parsing or validating record batches.
package enum RecordError: Error, Hashable, Sendable {
    /// The bytes end before the batch does.
    case incomplete(needed: Int, available: Int)
    /// The batch's length field is out of range.
    case invalidLength(Int32)
    /// The format is not record batch v2.
    case unsupportedMagic(Int8)
    case checksumMismatch(stored: UInt32, computed: UInt32)
    /// A header field is invalid.
    case invalidHeader(String)
    /// Record `index` of the batch is malformed.
    case invalidRecord(index: Int, String)
    case invalidTimestamp(String)
    /// The records at these indexes violate the topic's rules; the text describes the first.
    case refusedRecords([Int32], ErrorCode, String)
    case tooLarge(bytes: Int, limit: Int)
    case unsupportedCompression(UInt8)
    /// The compressed records are corrupt.
    case invalidCompression(Compression, String)
    /// The decompressed records exceed the limit.
    case decompressedTooLarge(limit: Int)
    /// Only brokers write control batches.
    case controlBatchRefused
    /// There is nothing to append.
    case noBatches
}

extension RecordError {
    /// The error code that a client receives.
    package var code: ErrorCode {
        switch self {
        case .incomplete, .invalidLength, .checksumMismatch: .corruptMessage
        case .unsupportedMagic, .invalidHeader, .invalidRecord, .invalidCompression,
            .controlBatchRefused, .noBatches:
            // Not CORRUPT_MESSAGE, which is retriable: clients would resend the same invalid batch.
            .invalidRecord
        case .invalidTimestamp: .invalidTimestamp
        case .refusedRecords(_, let code, _): code
        case .tooLarge, .decompressedTooLarge: .messageTooLarge
        case .unsupportedCompression: .unsupportedCompressionType
        }
    }
}

extension RecordError {
    /// The indexes of the invalid records; empty if the error concerns the whole batch.
    package var records: [Int32] {
        switch self {
        case .refusedRecords(let records, _, _): records
        case .invalidRecord(let index, _): [Int32(clamping: index)]
        default: []
        }
    }
}

extension RecordError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .incomplete(let needed, let available):
            "the record batch is truncated: it needs \(needed) bytes, and has \(available)"
        case .invalidLength(let length):
            "the record batch has the invalid length \(length)"
        case .unsupportedMagic(let magic):
            "the record batch has format version \(magic); only version 2 is supported"
        case .checksumMismatch(let stored, let computed):
            "the record batch is corrupt: stored checksum \(stored), computed checksum \(computed)"
        case .invalidHeader(let reason):
            "the record batch's header is invalid: \(reason)"
        case .invalidRecord(let index, let reason):
            "record \(index) of the batch is invalid: \(reason)"
        case .invalidTimestamp(let reason):
            "the record batch's timestamps are invalid: \(reason)"
        case .refusedRecords(let records, _, let reason):
            "record \(records.first ?? 0) of the batch is rejected: \(reason)"
                + (records.count > 1 ? " (\(records.count) records are rejected)" : "")
        case .tooLarge(let bytes, let limit):
            "the record batch has \(bytes) bytes, more than the limit of \(limit); "
                + "send smaller batches or raise max.message.bytes"
        case .unsupportedCompression(let codec):
            "compression type \(codec) is not supported; use gzip, snappy, lz4, zstd or none"
        case .invalidCompression(let codec, let reason):
            "the batch's records are not valid \(codec.name): \(reason)"
        case .decompressedTooLarge(let limit):
            "the batch's records have more than \(limit) bytes once decompressed; "
                + "send smaller batches"
        case .controlBatchRefused:
            "control batches may not be written by clients"
        case .noBatches:
            "there is no record batch in the request"
        }
    }
}
