package import Essentials

/// An input to the state machine.
package enum RaftInput: Hashable, Sendable {
    /// `nextDeadline` has passed; every other input checks the deadlines too.
    case timePassed
    /// This write of the election state is durable, and supersedes all earlier ones.
    case electionStatePersisted(write: UInt64)
    /// The log is durable below `end`, as of `LogState.truncations`.
    case logDurable(end: Offset, truncations: Int)
    case request(RaftRequest, token: RequestToken)
    case response(RaftResponse, to: RequestID)
    /// The request failed: the peer is unreachable or rejected it.
    case requestFailed(RequestID)
    /// The connection to this node broke or was refused.
    case connectionLost(to: NodeID)
    /// Resign, and notify the voters of the preferred successors.
    case resign
    /// Transfer the leadership to this voter, or to the most caught-up one; completed by `transferred`.
    case transfer(to: NodeID?, RequestToken)
    /// Confirm that this replica still leads; completed by `readConfirmed` or `readRefused`.
    case read(RequestToken)
    /// A local snapshot of committed records is durable.
    case snapshotTaken(SnapshotID)
    /// The fetched snapshot is verified and durable, and contains these voters.
    case snapshotInstalled(SnapshotID, voters: VoterSet?)
    /// The fetched snapshot could not be written, or failed verification.
    case snapshotFailed(SnapshotID)
}

/// An action for the driver, which performs effects in order.
package enum RaftEffect: Hashable, Sendable {
    /// Durably replace the election state, then report `electionStatePersisted`; a later write may supersede it.
    case persistElectionState(ElectionState, write: UInt64)
    case send(RaftRequest, to: NodeID, id: RequestID)
    case respond(RequestToken, RaftResponse)
    /// Respond to a fetch with whole batches from this range, up to the request's size limit.
    case respondToFetch(RequestToken, FetchResponsePlan)
    /// Fail the request: it is invalid, or too many responses are held.
    case refuse(RequestToken)
    /// Append, as leader, the control batch that starts an epoch.
    case appendLeaderChange(LeaderChange)
    /// Append, as leader, the control batch that holds this voter set, as one record.
    case appendVoters(VoterSet, offset: Offset, epoch: LeaderEpoch)
    /// Append, as leader, the batch that was proposed.
    case appendProposed(BatchSpan)
    /// Append the batches of the fetch response being handled.
    case appendFetched([BatchSpan])
    /// Remove every record from this offset on.
    case truncateLog(to: Offset)
    /// Discard the log, and restart it at the end of this durable snapshot.
    case resetLog(to: SnapshotID)
    /// Replace the listener's state with the snapshot.
    case loadSnapshot(SnapshotID)
    /// Remove records below the snapshot's end, in whole segments.
    case advanceLogStart(to: SnapshotID)
    /// Append the bytes of the response being handled to the partial snapshot, at `position`.
    /// If they are the last, verify it and make it durable, then report `snapshotInstalled`.
    case appendSnapshotChunk(SnapshotID, position: Int64, isLast: Bool)
    /// Delete the partial snapshot.
    case discardSnapshotDownload
    /// Respond with at most `maxBytes` of the snapshot from `position` on, or with an error.
    case respondToFetchSnapshot(RequestToken, SnapshotID, position: Int64, maxBytes: Int32)
    /// Everything below is committed.
    case advanceHighWatermark(to: Offset)
    case leaderChanged(NodeID?, epoch: LeaderEpoch)
    /// The current voter set has changed.
    case votersChanged(VoterSet?)
    /// This replica led when the read arrived, so all records committed by then are below the high watermark.
    case readConfirmed(RequestToken)
    /// This replica does not lead, or could not confirm that it does.
    case readRefused(RequestToken)
    case transferred(RequestToken, TransferOutcome)
    /// The first record of this leader's epoch is committed.
    case startedLeading(epoch: LeaderEpoch)
    case stoppedLeading(epoch: LeaderEpoch)
    /// All records that this replica may have lost are durable again.
    case recovered
    /// A fatal error occurred; all later inputs are ignored.
    case halt(HaltReason)
}

/// The log range and offsets from which the driver builds a fetch response.
package struct FetchResponsePlan: Hashable, Sendable {
    package var epoch: LeaderEpoch
    package var leader: NodeID
    package var from: Offset
    /// Exclusive; equal to `from` if the response has no records.
    package var below: Offset
    package var highWatermark: Offset?
    package var logStartOffset: Offset
}

/// The first record of every leader's epoch.
package struct LeaderChange: Hashable, Sendable {
    package var leader: NodeID
    package var epoch: LeaderEpoch
    package var offset: Offset
    package var voters: [NodeID]
    package var grantingVoters: [NodeID]
}

/// The outcome of a leadership transfer.
package enum TransferOutcome: Hashable, Sendable {
    /// This replica has resigned, and asked that voter to start an election immediately.
    case handedOver(to: NodeID)
    /// This replica does not lead; carries the current leader and epoch.
    case notLeader(NodeID?, epoch: LeaderEpoch)
    case notVoter
    /// There is no other voter.
    case noSuccessor
    /// Another transfer is in progress.
    case busy
    /// The successor was still this many records behind at the deadline; this replica remains the leader.
    case behind(records: Int64)
}

/// Why a replica has halted.
package enum HaltReason: Hashable, Sendable {
    /// The leader's log contradicts records known to be committed.
    case committedRecordsDiverge(highWatermark: Offset, truncation: Offset)
    /// No epoch is left to campaign in.
    case epochsExhausted
}

/// Why a record can't be proposed.
package enum ProposeError: Error, Hashable, Sendable {
    /// This replica does not lead that epoch; carries the current leader and epoch.
    case notLeader(NodeID?, epoch: LeaderEpoch)
}
