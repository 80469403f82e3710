import CoreMetrics
import Essentials
import Testing

@testable import Telemetry

@Suite("Prometheus exposition format")
struct MetricSamplesTests {
    private let size = Metric.gauge("log_bytes", "How large logs are.")

    @Test func samplesAreGroupedBelowTheirHelpAndType() {
        var samples = MetricSamples()
        samples.add(size, 5, [("topic", "a")])
        samples.add(Metric.counter("calls_total", "Calls."), 1)
        samples.add(size, 0.5, [("topic", "b")])
        #expect(
            "\(samples)" == """
                # HELP log_bytes How large logs are.
                # TYPE log_bytes gauge
                log_bytes{topic="a"} 5
                log_bytes{topic="b"} 0.5
                # HELP calls_total Calls.
                # TYPE calls_total counter
                calls_total 1

                """)
    }

    @Test func untrustedLabelValuesAreEscaped() {
        var samples = MetricSamples()
        samples.add(size, 1, [("topic", "a\"b\\c\nd")])
        #expect("\(samples)".hasSuffix(#"log_bytes{topic="a\"b\\c\nd"} 1"# + "\n"))
    }

    @Test func nonFiniteValuesUsePrometheusNames() {
        var samples = MetricSamples()
        samples.add(size, Double.infinity)
        samples.add(size, Double.nan, [("topic", "a")])
        #expect("\(samples)".hasSuffix("log_bytes +Inf\nlog_bytes{topic=\"a\"} NaN\n"))
    }

    @Test func histogramBucketsAreCumulative() {
        var histogram = DurationHistogram.prometheus
        for time in [Duration.microseconds(100), .microseconds(101), .seconds(31)] {
            histogram.add(time)
        }
        var samples = MetricSamples()
        samples.add(Metric.histogram("wait_seconds", "Waits."), histogram)
        let lines = "\(samples)".split(separator: "\n").dropFirst(2)
        #expect(
            lines.prefix(2) == [
                "wait_seconds_bucket{le=\"0.0001\"} 1", "wait_seconds_bucket{le=\"0.00025\"} 2",
            ])
        #expect(
            lines.suffix(4) == [
                "wait_seconds_bucket{le=\"30.0\"} 2", "wait_seconds_bucket{le=\"+Inf\"} 3",
                "wait_seconds_sum 31.000201", "wait_seconds_count 3",
            ])
    }
}

@Suite("The swift-metrics backend")
struct MetricsRegistryTests {
    private func page(of registry: MetricsRegistry) -> String {
        var samples = MetricSamples()
        registry.collect(into: &samples)
        return "\(samples)"
    }

    @Test func countersWithTheSameNameShareTheirValue() {
        let registry = MetricsRegistry()
        let metric = Metric.counter("elections_total", "Elections.")
        registry.counter(metric, [("reason", "fenced")]).increment()
        registry.counter(metric, [("reason", "fenced")]).increment(by: 2)
        registry.counter(metric, [("reason", "balance")]).increment()
        #expect(
            page(of: registry) == """
                # HELP elections_total Elections.
                # TYPE elections_total counter
                elections_total{reason="balance"} 1
                elections_total{reason="fenced"} 3

                """)
    }

    @Test func libraryMetricNamesAreSanitized() {
        let registry = MetricsRegistry()
        Gauge(label: "http.pool-size", factory: registry).record(4)
        #expect(page(of: registry).hasSuffix("http_pool_size 4.0\n"))
    }

    @Test func aMetricNameHasOnlyOneType() {
        let registry = MetricsRegistry()
        Counter(label: "work", factory: registry).increment()
        Gauge(label: "work", factory: registry).record(7)
        #expect(page(of: registry).hasSuffix("# TYPE work counter\nwork 1\n"))
    }

    @Test func destroyedMetricsAreNoLongerExported() {
        let registry = MetricsRegistry()
        let gauge = Gauge(label: "work", factory: registry)
        gauge.record(7)
        gauge.destroy()
        #expect(page(of: registry) == "")
    }
}
