/// The metadata quorum, as its leader sees it.
public struct QuorumDescription: Sendable, Hashable {
    public var clusterID: String
    public var leaderID: Int32?
    public var leaderEpoch: Int32
    public var highWatermark: Int64
    /// The leader's log start offset; `nil` if not reported.
    public var logStartOffset: Int64?
    /// The leader's log end offset.
    public var logEndOffset: Int64?
    /// The leader's latest snapshot, if any.
    public var snapshot: SnapshotDescription?
    public var voters: [QuorumReplicaDescription]
    public var observers: [QuorumReplicaDescription]
}

/// A snapshot of the metadata.
public struct SnapshotDescription: Sendable, Hashable {
    /// The exclusive end offset of the records that the snapshot covers.
    public var endOffset: Int64
    /// The leader epoch of the last covered record.
    public var epoch: Int32
    public var sizeBytes: Int64?
}

/// A controller or broker that replicates the metadata log.
public struct QuorumReplicaDescription: Sendable, Hashable {
    public var id: Int32
    /// The id of the replica's metadata log directory; `nil` if unknown.
    public var directoryID: String?
    /// `nil` if the replica has not fetched from this leader.
    public var logEndOffset: Int64?
    /// The number of records by which the replica trails the leader; `nil` if it has not fetched.
    public var lag: Int64?
    /// Milliseconds since the Unix epoch; `nil` if the replica has not fetched.
    public var lastFetchTimestamp: Int64?
    /// When the replica was last fully caught up with the leader.
    public var lastCaughtUpTimestamp: Int64?
    public var host: String
    public var port: Int
}

/// The quorum leader and its epoch.
public struct QuorumLeader: Sendable, Hashable {
    public var id: Int32
    public var epoch: Int32
}

/// An entry in the metadata tree.
public struct MetadataEntry: Sendable, Hashable {
    public enum Content: Sendable, Hashable {
        /// The sorted names of a directory's children.
        case directory([String])
        /// A leaf's value as JSON.
        case value(String)
    }

    public var path: String
    public var content: Content
    /// The exclusive end offset of the committed records that this entry reflects.
    public var offset: Int64
}

/// A page of decoded records from the metadata log.
public struct MetadataDump: Sendable, Hashable {
    public struct Record: Sendable, Hashable {
        public var offset: Int64
        public var epoch: Int32
        /// When the leader appended the record, in milliseconds since the Unix epoch.
        public var timestamp: Int64
        /// The record type, such as "partitionChange", or "leaderChange" for a Raft control record.
        public var type: String
        /// The record as JSON.
        public var value: String
    }

    public var records: [Record]
    /// The offset of the next page, which equals `highWatermark` at the end of the log.
    public var nextOffset: Int64
    public var highWatermark: Int64
    /// The first offset in the log, below which a snapshot covers the records.
    public var logStartOffset: Int64
}
