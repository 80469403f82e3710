import Controller
import Essentials

/// Counts what clients do with one replica, and gives averages of about the last minute.
///
/// The averages are right soon after the traffic begins: they are of the time since then, as long as that is shorter.
///
/// It is an object, so that a replica without traffic has no room for it.
final class TrafficMeter {
    private typealias Traffic = SIMD4<Double>

    private static let window = 60.0
    /// A replica that has been silent for longer counts as idle.
    private static let memory = Duration.seconds(300)

    /// Bytes written, bytes read and requests since the last look.
    private var counted = Traffic.zero
    private var lastLook: MonotonicTime
    private var lastTraffic: MonotonicTime
    private var average = Traffic.zero
    /// How much of `average` has been measured: from 0 to 1.
    private var weight = 0.0
    private let topic: TopicTraffic?

    /// - Parameter topic: where the same is counted for metrics.
    init(now: MonotonicTime, topic: TopicTraffic? = nil) {
        self.topic = topic
        lastLook = now
        lastTraffic = now
    }

    func count(bytesIn: Int, bytesOut: Int, now: MonotonicTime) {
        counted += Traffic(Double(bytesIn), Double(bytesOut), 1, 0)
        lastTraffic = now
        topic?.count(bytesIn: bytesIn, bytesOut: bytesOut)
    }

    func isIdle(now: MonotonicTime) -> Bool { now - lastTraffic > Self.memory }

    /// Takes what was counted into the averages, unless the last time was only a moment ago.
    func look(now: MonotonicTime, atLeast gap: Duration) {
        guard now - lastLook >= gap, now > lastLook else { return }
        let seconds = Double((now - lastLook).nanoseconds) / 1e9
        let share = seconds / (Self.window + seconds)
        average += (counted / seconds - average) * share
        weight += (1 - weight) * share
        counted = .zero
        lastLook = now
    }

    /// The averages, a second; `nil` before the first look.
    var rates: PartitionLoad? {
        guard weight > 0 else { return nil }
        let rates = average / weight
        func whole(_ rate: Double) -> Int64 { Int64(min(rate.rounded(), 1e15)) }
        return PartitionLoad(
            bytesIn: whole(rates[0]), bytesOut: whole(rates[1]), requests: whole(rates[2]))
    }
}
