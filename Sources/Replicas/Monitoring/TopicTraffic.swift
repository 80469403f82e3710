package import NodeCore
import Synchronization

/// A topic's client traffic on one event loop since the process started.
///
/// Only that loop writes, so no atomic read-modify-write is needed; any thread may read.
package final class TopicTraffic: Sendable {
    private let received = Atomic<Int>(0)
    private let sent = Atomic<Int>(0)
    private let receivedRecords = Atomic<Int>(0)
    private let sentRecords = Atomic<Int>(0)
    private let requests = Atomic<Int>(0)

    func count(bytesIn: Int, bytesOut: Int, recordsIn: Int, recordsOut: Int) {
        Self.add(bytesIn, to: received)
        Self.add(bytesOut, to: sent)
        Self.add(recordsIn, to: receivedRecords)
        Self.add(recordsOut, to: sentRecords)
        Self.add(1, to: requests)
    }

    private static func add(_ count: Int, to counter: borrowing Atomic<Int>) {
        counter.store(counter.load(ordering: .relaxed) &+ count, ordering: .relaxed)
    }

    var counts: Counts {
        Counts(
            received: received.load(ordering: .relaxed), sent: sent.load(ordering: .relaxed),
            receivedRecords: receivedRecords.load(ordering: .relaxed),
            sentRecords: sentRecords.load(ordering: .relaxed),
            requests: requests.load(ordering: .relaxed))
    }

    package struct Counts: Sendable {
        package var received = 0
        package var sent = 0
        package var receivedRecords = 0
        package var sentRecords = 0
        package var requests = 0

        package static func + (left: Counts, right: Counts) -> Counts {
            Counts(
                received: left.received + right.received, sent: left.sent + right.sent,
                receivedRecords: left.receivedRecords + right.receivedRecords,
                sentRecords: left.sentRecords + right.sentRecords,
                requests: left.requests + right.requests)
        }
    }
}

/// The traffic of all topics on one event loop.
package final class TopicTrafficRegistry: Sendable {
    package let labelLimiter: MetricLabelLimiter
    // A lock, because scrapes run on another thread; a replica takes it only on first use.
    private let topics = Mutex<[String: TopicTraffic]>([:])

    init(_ labelLimiter: MetricLabelLimiter) {
        self.labelLimiter = labelLimiter
    }

    func traffic(of topic: String) -> TopicTraffic {
        let label = labelLimiter.label(of: topic)
        return topics.withLock { topics in
            if let known = topics[label] { return known }
            let new = TopicTraffic()
            topics[label] = new
            return new
        }
    }

    /// The counts by topic label.
    package var counts: [String: TopicTraffic.Counts] { topics.withLock { $0.mapValues(\.counts) } }

    func forget(_ topic: String) { topics.withLock { _ = $0.removeValue(forKey: topic) } }
}
