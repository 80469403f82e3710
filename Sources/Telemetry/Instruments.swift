import CoreMetrics
import Essentials
import Synchronization

/// The storage behind a swift-metrics counter, gauge or timer.
protocol Instrument: AnyObject, Sendable {
    var kind: Metric.Kind { get }
    func add(to samples: inout MetricSamples, _ metric: Metric, _ labels: MetricSamples.Labels)
}

final class CountingInstrument: CounterHandler, Instrument {
    private let count = Atomic<Int64>(0)

    var kind: Metric.Kind { .counter }

    func increment(by amount: Int64) { count.wrappingAdd(amount, ordering: .relaxed) }
    func reset() { count.store(0, ordering: .relaxed) }

    func add(to samples: inout MetricSamples, _ metric: Metric, _ labels: MetricSamples.Labels) {
        samples.add(metric, count.load(ordering: .relaxed), labels)
    }
}

/// A gauge that stores the last recorded value.
final class GaugeInstrument: RecorderHandler, Instrument {
    private let bits = Atomic<UInt64>(0)

    var kind: Metric.Kind { .gauge }

    func record(_ value: Int64) { record(Double(value)) }
    func record(_ value: Double) { bits.store(value.bitPattern, ordering: .relaxed) }

    func add(to samples: inout MetricSamples, _ metric: Metric, _ labels: MetricSamples.Labels) {
        samples.add(metric, Double(bitPattern: bits.load(ordering: .relaxed)), labels)
    }
}

final class TimingInstrument: TimerHandler, Instrument {
    private let histogram = Mutex(DurationHistogram.prometheus)

    var kind: Metric.Kind { .histogram }

    func recordNanoseconds(_ duration: Int64) {
        histogram.withLock { $0.add(.nanoseconds(duration)) }
    }

    func add(to samples: inout MetricSamples, _ metric: Metric, _ labels: MetricSamples.Labels) {
        samples.add(metric, histogram.withLock { $0 }, labels)
    }
}
