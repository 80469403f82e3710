import CommandSupport
import Essentials
import Millrace

/// Estimates the total copy rate and the remaining time of a reassignment from recent samples.
struct ReassignmentRateEstimator {
    private struct Sample {
        var time: MonotonicTime
        /// The bytes copied since the first sample.
        var copied: Int64
        var remaining: Int64
    }

    /// Oldest first.
    private var samples: [Sample] = []
    private var newest: [Millrace.TopicPartition: (copied: Int64, total: Int64)] = [:]
    private static let window = Duration.seconds(20)

    mutating func record(_ progress: ReassignmentProgress, at now: MonotonicTime) {
        let earlier = newest
        newest = [:]
        for partition in progress.partitions {
            newest[partition.name] = (partition.copied, partition.total)
        }
        var copied = samples.last?.copied ?? 0
        for (name, before) in earlier {
            // A partition that is no longer being reassigned has been copied completely.
            copied += max(0, (newest[name]?.copied ?? before.total) - before.copied)
        }
        samples.removeAll { now - $0.time > Self.window }
        samples.append(Sample(time: now, copied: copied, remaining: progress.remaining))
    }

    /// The copy rate, or `nil` if it is not known yet.
    var bytesPerSecond: Int64? { perSecond { $1.copied - $0.copied } }

    /// The estimated remaining time, or `nil` if it is not known yet or producers write as fast as replicas copy.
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

    /// A summary of the remaining bytes, the rate and the remaining time; `nil` if nothing remains.
    var text: String? {
        guard let remaining = samples.last?.remaining, remaining > 0 else { return nil }
        var text = "\(byteText(remaining)) left to copy"
        if let bytesPerSecond { text += " at \(byteText(bytesPerSecond))/s" }
        if let timeLeft { text += ", about \(TimeFormat.age(timeLeft.milliseconds))" }
        return text
    }
}
