import Essentials
import NIOCore
import Records

/// Where in a segment's file a batch begins, and what is known of its offsets without reading it.
struct BatchPlace: Sendable, Equatable {
    enum Known: Sendable, Equatable {
        case baseOffset(Offset)
        case lastOffset(Offset)
    }

    var position: Int
    var known: Known
}

/// What the next batch of a log has to be like, going by those before it and by the log's leader epochs.
///
/// A batch's checksum covers neither its base offset nor its leader epoch, which its leader stamps. So
/// whoever reads batches from a file holds these two against the place that the batch is found at: base
/// offsets follow on one another without a gap, and the log knows in which epoch each record was appended.
struct BatchSequence: Sendable {
    private var next: BatchPlace.Known
    /// `nil` where epochs are not looked at.
    private let epochs: EpochCache?

    /// - Parameters:
    ///   - place: where the first batch is.
    ///   - epochs: tells the epoch of every record there is, except below its first entry.
    init(at place: BatchPlace, epochs: EpochCache? = nil) {
        next = place.known
        self.epochs = epochs
    }

    /// Accepts `header` as that of the next batch, or throws what is wrong with it.
    mutating func take(_ header: RecordBatchHeader) throws(RecordError) {
        switch next {
        case .baseOffset(let offset):
            guard header.baseOffset == offset else {
                throw .invalidHeader(
                    "it begins at offset \(header.baseOffset) where \(offset) comes next")
            }
        case .lastOffset(let offset):
            guard header.lastOffset == offset else {
                throw .invalidHeader(
                    "it ends with offset \(header.lastOffset) instead of \(offset)")
            }
        }
        if let epoch = epochs?.epoch(at: header.lastOffset), epoch != .none,
            epoch != header.leaderEpoch
        {
            throw .invalidHeader(
                "it is of leader epoch \(header.leaderEpoch) where the log has \(epoch)")
        }
        next = .baseOffset(header.nextOffset)
    }
}

extension RecordBatchHeader {
    /// Throws unless `batch`, which begins with this header, is what its checksum was made of.
    func checkCRC(of batch: ByteBuffer) throws(RecordError) {
        try batch.withUnsafeReadableBytes { bytes throws(RecordError) in try checkCRC(bytes) }
    }
}
