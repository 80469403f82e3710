import Essentials
import NIOCore
import Records

/// What compaction does with a batch.
enum BatchDecision {
    case kept
    case replaced(ByteBuffer, RecordBatchHeader)
    /// `isPurged`: an expired tombstone or marker was removed from it, now or earlier.
    case dropped(isPurged: Bool)
}

/// Reports a compaction's progress, for throttling and monitoring.
struct CompactionProgress {
    let totalBytes: Int
    let throttle: @Sendable (Int, Double) throws(LogError) -> Void
    private var readBytes = 0

    init(totalBytes: Int, throttle: @escaping @Sendable (Int, Double) throws(LogError) -> Void) {
        self.totalBytes = totalBytes
        self.throttle = throttle
    }

    mutating func read(_ bytes: Int) throws(LogError) {
        readBytes += bytes
        try throttle(bytes, fraction)
    }

    func willWrite(_ bytes: Int) throws(LogError) {
        try throttle(bytes, fraction)
    }

    private var fraction: Double {
        totalBytes == 0 ? 1 : min(1, Double(readBytes) / Double(totalBytes))
    }
}

/// The offsets of each producer's last data batch and last marker in the dirty range.
struct LastProducerOffsets {
    private struct End {
        var data: Offset?
        var marker: Offset?
    }

    private var ends: [Int64: End] = [:]
    /// Bounds the memory used.
    private static let maxCount = 1 << 20

    /// Records a batch, in offset order; returns false if the producer limit is reached.
    mutating func record(_ header: RecordBatchHeader) -> Bool {
        guard header.producerID >= 0 else { return true }
        guard ends.count < Self.maxCount || ends[header.producerID] != nil else { return false }
        if header.isControl {
            ends[header.producerID, default: End()].marker = header.lastOffset
        } else {
            ends[header.producerID, default: End()].data = header.lastOffset
        }
        return true
    }

    /// Whether the batch may be the last of its producer.
    func isLast(_ header: RecordBatchHeader) -> Bool {
        let end = ends[header.producerID]
        // An unrecorded producer's last batch is somewhere in the clean range, so all its batches are kept.
        guard let last = header.isControl ? end?.marker : end?.data else { return true }
        return header.lastOffset == last
    }
}
