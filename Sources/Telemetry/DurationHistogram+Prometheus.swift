package import Essentials

extension DurationHistogram {
    /// An empty histogram with the buckets that all metrics expose, so that event loops and nodes can be aggregated.
    package static let prometheus = DurationHistogram(bounds: [
        100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000, 25_000_000,
        50_000_000, 100_000_000, 250_000_000, 500_000_000, 1_000_000_000, 2_500_000_000,
        5_000_000_000, 10_000_000_000, 30_000_000_000,
    ])

    /// The values of the label `le`, one per bucket.
    static let prometheusLabels = prometheus.bounds.map { "\(Double($0) / 1e9)" } + ["+Inf"]
}
