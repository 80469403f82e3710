import Configuration

/// The on-disk settings of one log, with the topic defaults.
package struct LogConfig: Sendable, Hashable {
    /// The size at which a segment is rolled; only a single larger batch exceeds it (`segment.bytes`).
    package var segmentBytes = NodeConfiguration.defaults.segmentBytes
    /// A segment is rolled when a batch is this much newer than its first (`segment.ms`); `nil` for no limit.
    package var segmentAge: Duration?
    /// The index size at which a segment is rolled (`segment.index.bytes`).
    package var maxIndexBytes = NodeConfiguration.defaults.segmentIndexBytes
    /// The bytes between two entries of the offset index (`index.interval.bytes`).
    package var indexIntervalBytes = NodeConfiguration.defaults.indexIntervalBytes
    /// The maximum size of the in-memory cache of recent batches; less when many logs are open.
    package var tailCacheBytes = 1 << 20
    /// The memory that the caches of all open logs share equally (`log.tail.cache.max.bytes`).
    package var sharedTailCacheBytes = NodeConfiguration.defaults.tailCacheMaxBytes
    /// Whether to track idempotent producers.
    package var tracksProducers = true

    package init() {}
}
