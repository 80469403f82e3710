import Essentials
import Records

/// One pass over a segment's batches, up to the first invalid one.
struct SegmentWalk {
    /// A failed read of the batch at `position`.
    struct FailedRead {
        var position: Int
        var error: LogError
    }

    private let segment: Segment
    private let epochs: EpochCache
    private let checksCRC: Bool
    /// The location of the first batch to check.
    var start: BatchLocation
    /// The failed read of the epoch scan, if any.
    ///
    /// This pass fails there too, even if the disk would succeed now: the batches of a missed epoch would look like a
    /// torn tail and be truncated (S15).
    var failedRead: FailedRead?
    /// The records below are deleted, so their batches only need valid framing.
    var logStart = Offset(0)

    private(set) var index: SegmentIndex
    /// The position after the last valid batch.
    private(set) var end = 0
    private(set) var nextOffset: Offset
    private(set) var corruption: LogError?
    private(set) var hasProducers = false

    init(_ segment: Segment, epochs: EpochCache, checksCRC: Bool) {
        self.segment = segment
        self.epochs = epochs
        self.checksCRC = checksCRC
        start = segment.start
        nextOffset = segment.baseOffset
        index = SegmentIndex(baseOffset: segment.baseOffset, indexInterval: segment.indexInterval)
    }

    /// Like `run`, but returns the error of a failed read instead of throwing it.
    mutating func runAsFarAsReadable() throws(LogError) -> LogError? {
        do throws(LogError) {
            try run()
            return nil
        } catch {
            guard error.isUnreadable else { throw error }
            return error
        }
    }

    /// - Throws: if a read fails; corruption is reported in `corruption`.
    mutating func run() throws(LogError) {
        end = start.position
        var scanner = try segment.scanner(from: start, epochs: epochs, checksCRC: checksCRC)
        scanner.checksCRCFrom = logStart
        while true {
            if let failedRead, end >= failedRead.position { throw failedRead.error }
            switch try io({ () throws(FileError) in try scanner.nextWithRetry() }) {
            case .end: return
            case .invalid(let error, let position):
                corruption = .corruptBatch(segment: segment.path, position: position, error)
                return
            case .batch(let header, let position):
                // Every leader stamps its epoch. The epoch cache can't reveal this in a log's first batches.
                guard header.leaderEpoch > .none || header.nextOffset <= logStart else {
                    corruption = .corruptBatch(
                        segment: segment.path, position: position,
                        .invalidHeader("it has no leader epoch"))
                    return
                }
                index.add(header, at: position)
                if header.producerID >= 0 { hasProducers = true }
                nextOffset = header.nextOffset
                end = position + header.totalSize
            }
        }
    }
}
