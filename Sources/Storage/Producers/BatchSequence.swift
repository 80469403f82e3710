import Essentials
import NIOCore
import Records

/// The position of a batch in a segment file, and the offset that the batch is expected to have.
struct BatchLocation: Sendable, Equatable {
    enum ExpectedOffset: Sendable, Equatable {
        case baseOffset(Offset)
        case lastOffset(Offset)
    }

    var position: Int
    var expected: ExpectedOffset
}

/// Validates each batch against the preceding batches and the log's leader epochs.
///
/// A batch's checksum covers neither its base offset nor its leader epoch, which the leader assigns. Readers therefore
/// check that offsets are contiguous and that the epoch matches the epoch cache.
struct BatchSequence: Sendable {
    private var next: BatchLocation.ExpectedOffset
    /// `nil` if epochs are not validated.
    private let epochs: EpochCache?

    /// - Parameter epochs: the epochs of all records from its first entry on.
    init(at location: BatchLocation, epochs: EpochCache? = nil) {
        next = location.expected
        self.epochs = epochs
    }

    /// Accepts `header` as the next batch, or throws if its offsets or epoch are wrong.
    mutating func accept(_ header: RecordBatchHeader) throws(RecordError) {
        switch next {
        case .baseOffset(let offset):
            guard header.baseOffset == offset else {
                throw .invalidHeader(
                    "it starts at offset \(header.baseOffset), expected \(offset)")
            }
        case .lastOffset(let offset):
            guard header.lastOffset == offset else {
                throw .invalidHeader(
                    "it ends at offset \(header.lastOffset), expected \(offset)")
            }
        }
        if let epoch = epochs?.epoch(at: header.lastOffset), epoch != .none,
            epoch != header.leaderEpoch
        {
            throw .invalidHeader(
                "it has leader epoch \(header.leaderEpoch), expected \(epoch)")
        }
        next = .baseOffset(header.nextOffset)
    }
}

extension RecordBatchHeader {
    /// Throws unless `batch`, which starts with this header, matches its checksum.
    func checkCRC(of batch: ByteBuffer) throws(RecordError) {
        try batch.withUnsafeReadableBytes { bytes throws(RecordError) in try checkCRC(bytes) }
    }
}
