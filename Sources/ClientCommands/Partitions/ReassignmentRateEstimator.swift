import CommandSupport
import Essentials
import Millrace

/// Estimates the total copy rate and the remaining time of a reassignment from recent samples.
struct ReassignmentRateEstimator {
    private struct Sample {
        var time: MonotonicTime
        /// The bytes copied since the first sample.
        var copiedBytes: Int64
        var remainingBytes: Int64
    }

    /// Oldest first.
    private var samples: [Sample] = []
    private var lastProgress: [Millrace.TopicPartition: (copiedBytes: Int64, totalBytes: Int64)] =
        [:]
    private static let window = Duration.seconds(20)

    mutating func record(_ progress: ReassignmentProgress, at now: MonotonicTime) {
        let earlier = lastProgress
        lastProgress = [:]
        for partition in progress.partitions {
            lastProgress[partition.name] = (partition.copiedBytes, partition.totalBytes)
        }
        var copiedBytes = samples.last?.copiedBytes ?? 0
        for (name, before) in earlier {
            // A partition that is no longer being reassigned has been copied completely.
            copiedBytes += max(
                0, (lastProgress[name]?.copiedBytes ?? before.totalBytes) - before.copiedBytes)
        }
        samples.removeAll { now - $0.time > Self.window }
        samples.append(
            Sample(time: now, copiedBytes: copiedBytes, remainingBytes: progress.remainingBytes))
    }

    /// The copy rate, or `nil` if it is not known yet.
    var bytesPerSecond: Int64? { perSecond { $1.copiedBytes - $0.copiedBytes } }

    /// The estimated remaining time, or `nil` if it is not known yet or producers write as fast as replicas copy.
    var timeLeft: Duration? {
        guard let last = samples.last, last.remainingBytes > 0,
            let rate = perSecond({ $0.remainingBytes - $1.remainingBytes })
        else { return nil }
        return .milliseconds(Int64(min(Double(last.remainingBytes) / Double(rate), 1e9) * 1_000))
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
        guard let remainingBytes = samples.last?.remainingBytes, remainingBytes > 0 else {
            return nil
        }
        var text = "\(byteText(remainingBytes)) left to copy"
        if let bytesPerSecond { text += " at \(byteText(bytesPerSecond))/s" }
        if let timeLeft { text += ", about \(TimeFormat.age(timeLeft.milliseconds))" }
        return text
    }
}
