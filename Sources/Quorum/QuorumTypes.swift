package import Essentials
package import Raft

/// One committed, atomic batch of the metadata log.
package struct CommittedBatch: Sendable {
    package var baseOffset: Offset
    /// The offset after the batch's last record.
    package var nextOffset: Offset
    package var epoch: LeaderEpoch
    /// When the leader appended it, in milliseconds since 1970.
    package var appendTimestamp: Int64
    /// The batch's CRC.
    package var checksum: UInt32 = 0
    /// Empty for control batches.
    package var records: [[UInt8]]
}

/// The state machine that applies the metadata log; called on the quorum's event loop only.
package protocol QuorumListener: AnyObject {
    /// Delivers each committed batch once, in order.
    func committed(_ batch: CommittedBatch)
    /// The leader has changed; `nil` if it is unknown.
    func leaderChanged(_ leader: NodeID?, epoch: LeaderEpoch)
    /// This node leads, and all batches before its epoch are committed and delivered.
    func startedLeading(epoch: LeaderEpoch)
    /// This node no longer leads; its undelivered proposals may be lost.
    func stoppedLeading(epoch: LeaderEpoch)
    /// The voter set has changed; the change may not be committed yet.
    func votersChanged(_ voters: [Voter])
    /// Returns the source for a snapshot of all delivered batches; `nil` to take none now.
    func snapshot() -> QuorumSnapshotSource?
    /// Starts to replace the delivered state with a snapshot.
    ///
    /// The returned loader runs off the event loop, reads all records, and throws if one is invalid. Nothing else is
    /// delivered until its result is installed.
    func load(_ id: SnapshotID) -> QuorumSnapshotLoader
}

/// Reads a snapshot off the event loop, and returns a closure that installs its state on the loop.
package typealias QuorumSnapshotLoader =
    @Sendable (_ reader: inout SnapshotReader) throws -> @Sendable () -> Void

/// The state after a committed prefix of the log, to be written as a snapshot.
package struct QuorumSnapshotSource: Sendable {
    /// Exclusive: the offset after the last batch that is contained.
    package var endOffset: Offset
    /// When the leader appended that batch, in milliseconds since 1970.
    package var appendTimestamp: Int64
    /// Writes each encoded metadata record, in load order; runs off the event loop.
    package var records: @Sendable (_ write: ([UInt8]) throws -> Void) throws -> Void

    package init(
        endOffset: Offset, appendTimestamp: Int64,
        records: @escaping @Sendable (_ write: ([UInt8]) throws -> Void) throws -> Void
    ) {
        self.endOffset = endOffset
        self.appendTimestamp = appendTimestamp
        self.records = records
    }
}
