package import CoreMetrics
import Synchronization

/// A swift-metrics backend that stores values until they are scraped.
///
/// Use it for infrequent events from any thread: each update is atomic or takes a lock. Per-request metrics use
/// `CallMeter`, and values that can be read at scrape time are not stored.
package final class MetricsRegistry: MetricsFactory {
    private struct Series: Hashable {
        var name: String
        var labels: [String]
    }

    private struct Entry {
        var labels: MetricSamples.Labels
        var instrument: any Instrument
    }

    private struct State {
        var metrics: [String: Metric] = [:]
        var entries: [Series: Entry] = [:]
    }

    // Locked because any thread may create an instrument. Updates do not take this lock.
    private let state = Mutex(State())

    package init() {}

    /// Returns the counter of `metric`, which is shared by all callers with the same labels.
    package func counter(_ metric: Metric, _ labels: MetricSamples.Labels = []) -> Counter {
        register(metric)
        return Counter(label: metric.name, dimensions: labels.map { ($0, $1) }, factory: self)
    }

    private func register(_ metric: Metric) {
        state.withLock { $0.metrics[metric.name] = metric }
    }

    /// Adds the current values of all instruments.
    package func collect(into samples: inout MetricSamples) {
        let state = state.withLock { $0 }
        let entries = state.entries.sorted {
            ($0.key.name, $0.key.labels.joined()) < ($1.key.name, $1.key.labels.joined())
        }
        for (series, entry) in entries {
            let metric =
                state.metrics[series.name]
                ?? Metric(name: series.name, kind: entry.instrument.kind, help: "\(series.name).")
            entry.instrument.add(to: &samples, metric, entry.labels)
        }
    }

    // MARK: MetricsFactory

    package func makeCounter(
        label: String, dimensions: [(String, String)]
    ) -> any CounterHandler {
        instrument(label, dimensions) { CountingInstrument() }
    }

    package func makeRecorder(
        label: String, dimensions: [(String, String)], aggregate: Bool
    ) -> any RecorderHandler {
        instrument(label, dimensions) { GaugeInstrument() }
    }

    package func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler {
        instrument(label, dimensions) { TimingInstrument() }
    }

    package func destroyCounter(_ handler: any CounterHandler) { remove(handler) }
    package func destroyRecorder(_ handler: any RecorderHandler) { remove(handler) }
    package func destroyTimer(_ handler: any TimerHandler) { remove(handler) }

    private func instrument<InstrumentType: Instrument>(
        _ label: String, _ dimensions: [(String, String)], _ make: () -> InstrumentType
    ) -> InstrumentType {
        let name = Self.prometheusName(label)
        let labels = dimensions.map { (name: Self.prometheusName($0.0), value: $0.1) }
            .sorted { $0.name < $1.name }
        let series = Series(name: name, labels: labels.flatMap { [$0.name, $0.value] })
        return state.withLock { state in
            if let created = state.entries[series]?.instrument as? InstrumentType { return created }
            let created = make()
            // A name has only one kind. The first wins, and a conflicting instrument is not exported.
            let isOfOtherKind = state.entries.contains {
                $0.key.name == name && $0.value.instrument.kind != created.kind
            }
            if !isOfOtherKind {
                state.entries[series] = Entry(labels: labels, instrument: created)
            }
            return created
        }
    }

    private func remove(_ handler: AnyObject) {
        state.withLock { state in
            state.entries = state.entries.filter { $0.value.instrument !== handler }
        }
    }

    /// Converts a label to a valid Prometheus name of letters, digits and underscores.
    private static func prometheusName(_ name: String) -> String {
        let isFirstDigit = name.utf8.first.map { (UInt8(ascii: "0")...UInt8(ascii: "9")) ~= $0 }
        return (isFirstDigit == true ? "_" : "")
            + String(
                name.unicodeScalars.map { character -> Character in
                    switch character {
                    case "a"..."z", "A"..."Z", "0"..."9", "_": Character(character)
                    default: "_"
                    }
                })
    }
}
