import Essentials

/// Detects offsets that have stopped advancing, from periodic samples.
struct StallDetector {
    struct Subject: Hashable {
        enum Kind: Hashable {
            case coordinatorLoad
            case highWatermark
            case lastStableOffset
            /// An out-of-sync replica on an active broker.
            case follower(NodeID)
        }

        var partition: String
        var kind: Kind
    }

    /// The offset at which a subject is waiting, and how long it may stay there.
    struct Sample {
        var subject: Subject
        var offset: Offset
        var limit: Duration
    }

    private var waiting: [Subject: (offset: Offset, since: MonotonicTime)] = [:]

    /// Takes samples of all waiting subjects, and returns sorted findings for those that have exceeded their limit.
    mutating func update(_ samples: [Sample], now: MonotonicTime) -> [String] {
        let earlier = waiting
        waiting = [:]
        var findings: [String] = []
        for sample in samples {
            let known = earlier[sample.subject]
            let since = known.flatMap { $0.offset == sample.offset ? $0.since : nil } ?? now
            waiting[sample.subject] = (sample.offset, since)
            if now - since >= sample.limit { findings.append(Self.finding(sample, now - since)) }
        }
        return findings.sorted()
    }

    private static func finding(_ sample: Sample, _ time: Duration) -> String {
        let partition = sample.subject.partition
        let topic = partition[..<(partition.lastIndex(of: "-") ?? partition.endIndex)]
        let stuck = "has been stuck at offset \(sample.offset) for \(time.components.seconds) s"
        return switch sample.subject.kind {
        case .coordinatorLoad:
            "loading the coordinator of \(partition) \(stuck), so its clients are not served; see "
                + "`millrace topic describe \(topic)` and this broker's log"
        case .highWatermark:
            "the high watermark of \(partition) \(stuck), so writes are not acknowledged; see "
                + "`millrace topic describe \(topic)`, and check the disks of its replicas"
        case .lastStableOffset:
            "the last stable offset of \(partition) \(stuck), so read_committed consumers are blocked; find "
                + "the transaction with `millrace transaction list`, and end it with `millrace transaction abort`"
        case .follower(let broker):
            "the out-of-sync replica of \(partition) on broker \(broker) \(stuck); see "
                + "`millrace topic describe \(topic)` and the log of broker \(broker)"
        }
    }
}
