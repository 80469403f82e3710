import Essentials
import Records

/// One pass over a segment's batches, up to the first that is not what it has to be there.
struct SegmentWalk {
    /// The disk did not give back the batch at `position`.
    struct FailedRead {
        var position: Int
        var error: LogError
    }

    private let segment: Segment
    private let epochs: EpochCache
    private let checksCRC: Bool
    /// Where the first batch is that is looked at.
    var start: BatchPlace
    /// Where the pass failed that found the epochs.
    ///
    /// This one fails there too, even if the disk would answer now: the batches of an epoch that was missed would look like
    /// a torn tail, and be cut off.
    var failedRead: FailedRead?
    /// The records below are deleted, so their batches only have to lead to the next one.
    var logStart = Offset(0)

    private(set) var index: SegmentIndex
    /// Where the last good batch ends.
    private(set) var end = 0
    private(set) var nextOffset: Offset
    private(set) var flaw: LogError?
    private(set) var hasProducers = false

    init(_ segment: Segment, epochs: EpochCache, checksCRC: Bool) {
        self.segment = segment
        self.epochs = epochs
        self.checksCRC = checksCRC
        start = segment.start
        nextOffset = segment.baseOffset
        index = SegmentIndex(baseOffset: segment.baseOffset, interval: segment.interval)
    }

    /// Like `run`, but ends where the disk does not give back what is on it, and returns its error.
    mutating func runAsFarAsReadable() throws(LogError) -> LogError? {
        do throws(LogError) {
            try run()
            return nil
        } catch {
            guard error.isUnreadable else { throw error }
            return error
        }
    }

    /// - Throws: when the file can't be read; what is wrong with its bytes is in `flaw`.
    mutating func run() throws(LogError) {
        end = start.position
        var scanner = try segment.scanner(from: start, epochs: epochs, checksCRC: checksCRC)
        scanner.checksCRCFrom = logStart
        while true {
            if let failedRead, end >= failedRead.position { throw failedRead.error }
            switch try io({ () throws(FileError) in try scanner.nextTryingTwice() }) {
            case .end: return
            case .flaw(let error, let position):
                flaw = .corruptBatch(segment: segment.path, position: position, error)
                return
            case .batch(let header, let position):
                // Every leader stamps its epoch. The epoch cache can't reveal this in a log's first batches.
                guard header.leaderEpoch > .none || header.nextOffset <= logStart else {
                    flaw = .corruptBatch(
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
