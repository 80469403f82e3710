package import Essentials
package import Storage
import Synchronization

/// The log cleaner's current work, and its totals since the broker started.
package struct CleanerStatus: Sendable {
    /// A successful compaction.
    package struct Run: Sendable {
        package var partition: TopicPartition
        package var summary: CompactionSummary
        package var duration: Duration
    }

    /// The progress of each running compaction, from 0 to 1.
    package var running: [TopicPartition: Double] = [:]
    /// The backlog of each log at the last check.
    package var backlogs: [TopicPartition: CompactionBacklog] = [:]
    package private(set) var last: Run?
    package private(set) var runs = 0
    package var failedRuns = 0
    package private(set) var bytesBefore: Int64 = 0
    package private(set) var bytesAfter: Int64 = 0
    package private(set) var removedTombstones: Int64 = 0

    mutating func ended(
        _ partition: TopicPartition, _ summary: CompactionSummary, duration: Duration
    ) {
        last = Run(partition: partition, summary: summary, duration: duration)
        runs += 1
        bytesBefore += Int64(clamping: summary.bytesBefore)
        bytesAfter += Int64(clamping: summary.bytesAfter)
        removedTombstones += Int64(clamping: summary.removedTombstones)
    }
}

/// The logs to compact in one round, shared by the cleaner threads.
final class CleanerQueue: Sendable {
    let workers: Int
    private let state: Mutex<(waiting: [CompactionCandidate], workers: Int)>

    /// - Parameter candidates: the most urgent first.
    init(_ candidates: [CompactionCandidate], workers: Int) {
        self.workers = workers
        state = Mutex((candidates.reversed(), workers))
    }

    func next() -> CompactionCandidate? { state.withLock { $0.waiting.popLast() } }

    /// Returns whether the calling worker was the last one.
    func workerEnded() -> Bool {
        state.withLock { state in
            state.workers -= 1
            return state.workers == 0
        }
    }
}
