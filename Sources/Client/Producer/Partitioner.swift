public import NIOCore

/// Chooses the partition of records that do not specify one.
public enum Partitioner: Sendable {
    /// Returns the partition for a record, or `nil` to fall back to `keyHash`.
    ///
    /// It is called for every record, on the sending thread.
    public typealias Function =
        @Sendable (
            _ topic: String, _ key: ByteBuffer?, _ value: ByteBuffer?, _ partitionCount: Int
        ) -> Int32?

    /// Uses the murmur2 hash of the key, like Kafka's Java client, and `sticky` for records without a key.
    case keyHash
    /// Switches partitions after each batch, and skips those that are backlogged or have an unresponsive leader.
    case sticky
    /// Switches partitions after each record, which produces many small batches.
    case roundRobin
    case custom(Function)

    var partitioning: RecordAccumulator.Partitioning {
        switch self {
        case .keyHash, .custom: .keyHash
        case .sticky: .sticky
        case .roundRobin: .roundRobin
        }
    }
}
