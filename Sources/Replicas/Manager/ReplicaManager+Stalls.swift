import Essentials
import Synchronization

extension ReplicaManager {
    /// The most findings that are listed; a failed disk or broker can cause thousands.
    private static let maxStallFindings = 10

    /// The health findings for stalled partitions and compactions; readable on any thread.
    package var stalls: [String] {
        let all =
            shards.flatMap { $0.stalls.withLock { $0 } }.sorted()
            + cleaner.problems(now: SystemClock.now)
        guard all.count > Self.maxStallFindings else { return all }
        return all.prefix(Self.maxStallFindings) + [
            "\(all.count - Self.maxStallFindings) more stalls are not listed; resolve these first"
        ]
    }
}
