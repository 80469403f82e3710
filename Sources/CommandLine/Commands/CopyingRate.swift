import Essentials
import Millrace

/// How fast brokers copy replicas that are being added, all together, and how long that will take, by how it went
/// lately.
struct CopyingRate {
    private struct Sample {
        var time: MonotonicTime
        /// All that was copied since the first one.
        var copied: Int64
        var remaining: Int64
    }

    /// The oldest first.
    private var samples: [Sample] = []
    private var newest: [Millrace.TopicPartition: (copied: Int64, total: Int64)] = [:]
    private static let window = Duration.seconds(20)

    mutating func note(_ progress: ReassignmentProgress, at now: MonotonicTime) {
        let earlier = newest
        newest = [:]
        for partition in progress.partitions {
            newest[partition.name] = (partition.copied, partition.total)
        }
        var copied = samples.last?.copied ?? 0
        for (name, before) in earlier {
            // A partition that is no longer being moved has been copied in full.
            copied += max(0, (newest[name]?.copied ?? before.total) - before.copied)
        }
        samples.removeAll { now - $0.time > Self.window }
        samples.append(Sample(time: now, copied: copied, remaining: progress.remaining))
    }

    /// `nil` while that can't be told.
    var bytesPerSecond: Int64? { perSecond { $1.copied - $0.copied } }

    /// `nil` while that can't be told, or no end is in sight because clients write as fast.
    var timeLeft: Duration? {
        guard let last = samples.last, last.remaining > 0,
            let rate = perSecond({ $0.remaining - $1.remaining })
        else { return nil }
        return .milliseconds(Int64(min(Double(last.remaining) / Double(rate), 1e9) * 1_000))
    }

    private func perSecond(_ difference: (Sample, Sample) -> Int64) -> Int64? {
        guard let first = samples.first, let last = samples.last, last.time > first.time else {
            return nil
        }
        let seconds = Double((last.time - first.time).nanoseconds) / 1e9
        let rate = Int64(Double(difference(first, last)) / seconds)
        return rate > 0 ? rate : nil
    }

    /// What is left, how fast that gets less, and how long it takes; `nil` if nothing is left.
    var text: String? {
        guard let remaining = samples.last?.remaining, remaining > 0 else { return nil }
        var text = "\(byteText(remaining)) left to copy"
        if let bytesPerSecond { text += ", \(byteText(bytesPerSecond)) a second" }
        if let timeLeft { text += ", about \(ClockText.age(timeLeft.milliseconds))" }
        return text
    }
}
