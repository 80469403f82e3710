import Controller
import Essentials

/// Measures the client traffic of one replica as moving averages over about a minute, or since the traffic began.
///
/// It is a class, so that an idle replica spends no memory on it.
final class TrafficMeter {
    private typealias Traffic = SIMD4<Double>

    private static let window = 60.0
    /// A replica without traffic for this long is idle.
    private static let idleTimeout = Duration.seconds(300)

    /// Bytes written, bytes read and requests since the last sample.
    private var countsSinceSample = Traffic.zero
    private var lastSample: MonotonicTime
    private var lastTraffic: MonotonicTime
    private var average = Traffic.zero
    /// The fraction of `average` that is backed by samples, from 0 to 1.
    private var weight = 0.0
    private let topic: TopicTraffic?

    /// - Parameter topic: the topic's metrics, which count the same traffic.
    init(now: MonotonicTime, topic: TopicTraffic? = nil) {
        self.topic = topic
        lastSample = now
        lastTraffic = now
    }

    func count(
        bytesIn: Int, bytesOut: Int, recordsIn: Int = 0, recordsOut: Int = 0, now: MonotonicTime
    ) {
        countsSinceSample += Traffic(Double(bytesIn), Double(bytesOut), 1, 0)
        lastTraffic = now
        topic?.count(
            bytesIn: bytesIn, bytesOut: bytesOut, recordsIn: recordsIn, recordsOut: recordsOut)
    }

    func isIdle(now: MonotonicTime) -> Bool { now - lastTraffic > Self.idleTimeout }

    /// Adds the counts to the averages, unless the last sample is more recent than `gap`.
    func sample(now: MonotonicTime, minInterval gap: Duration) {
        guard now - lastSample >= gap, now > lastSample else { return }
        let seconds = Double((now - lastSample).nanoseconds) / 1e9
        let share = seconds / (Self.window + seconds)
        average += (countsSinceSample / seconds - average) * share
        weight += (1 - weight) * share
        countsSinceSample = .zero
        lastSample = now
    }

    /// The averages per second; `nil` before the first sample.
    var rates: PartitionLoad? {
        guard weight > 0 else { return nil }
        let rates = average / weight
        func whole(_ rate: Double) -> Int64 { Int64(min(rate.rounded(), 1e15)) }
        return PartitionLoad(
            bytesIn: whole(rates[0]), bytesOut: whole(rates[1]), requests: whole(rates[2]))
    }
}
