package import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// Repairs a corrupt log by truncating it and refetching the removed records from the leader.
///
/// S4: the replica leaves service at once, and a storage thread verifies the whole log. Truncation usually waits for a
/// probe, a fetch that shows that the leader has the records. A leader that no other replica could replace stays in
/// service, because it may have the last copy; see `CorruptRanges`.
package struct LogRepairer: ReplicaComponent {
    struct State {
        fileprivate var corruptRanges = CorruptRanges()
    }

    let replica: Replica

    /// The corrupt log, while it waits for its repair and no storage thread holds it.
    var corruptLog: CorruptLog? {
        if case .corrupt(let corrupt, _, _)? = replica.outage?.location { corrupt } else { nil }
    }

    /// The error for a read at `offset` of a log that stays in service; `nil` if that record is not known to be corrupt.
    package func failure(at offset: Offset) -> Failure? {
        replica.repairState.corruptRanges.error(at: offset, of: replica)
    }

    // MARK: Detection

    /// Leaves service and verifies the log, unless no other replica could serve the partition.
    ///
    /// - Parameter offset: the unreadable record, if known.
    func foundCorruption(_ reason: String, readingAt offset: Offset? = nil) {
        eventLoop.preconditionInEventLoop()
        guard let log else { return }
        guard replica.isLastAvailableReplica else { return verifyLog(reason, isCorrupt: true) }
        if replica.repairState.corruptRanges.reason == nil {
            environment.logger.error(
                "corrupt records found, but no other replica could lead; still serving the rest",
                metadata: ["partition": "\(name)", "reason": "\(reason)"])
        }
        replica.repairState.corruptRanges.reason = reason
        guard let offset, replica.repairState.corruptRanges.startSearch(at: offset) else { return }
        let search = log.searchPastCorruption(offset)
        environment.onStorageThread {
            let range = search().map { offset..<max($0, offset + 1) }
            eventLoop.execute { replica.repairState.corruptRanges.add(range) }
        }
    }

    /// Starts a postponed repair if another replica can serve the partition now.
    func assignmentChanged() {
        guard let reason = replica.repairState.corruptRanges.reason, !replica.isLastAvailableReplica
        else {
            return
        }
        foundCorruption(reason)
    }

    /// Leaves service, and reads the whole log to find out what must be fetched again.
    ///
    /// - Parameter isCorrupt: false after I/O errors alone (S15).
    func verifyLog(_ reason: String, isCorrupt: Bool) {
        guard let opened = replica.inService, let manager = replica.manager,
            manager.pendingOperations.begin()
        else { return }
        replica.repairState.corruptRanges = CorruptRanges()
        replica.leaveService(reason, .onStorageThread(.found))
        manager.verify(replica, opened, isCorrupt: isCorrupt)
    }

    /// Treats the records of epochs after `epoch`, in which no broker has led, as corrupt.
    ///
    /// Every leader's epoch was in the metadata before it appended, and this broker caught up with the metadata before
    /// it opened any log. So such an epoch is bit rot in a batch header.
    func foundUnknownEpoch(after epoch: LeaderEpoch) {
        guard let opened = replica.inService, let manager = replica.manager,
            manager.pendingOperations.begin()
        else { return }
        let end = opened.log.endOffset(for: epoch).endOffset
        replica.leaveService("\(LogError.corrupt(at: end))", .onStorageThread(.found))
        // This writes the corruption marker; without it, the next start would accept the epoch.
        manager.verify(replica, opened, corruptFrom: end)
    }

    // MARK: Repair

    /// Accepts a log that a storage thread has found corrupt.
    func receive(_ corrupt: CorruptLog, highWatermark: Offset) {
        replica.restore(highWatermark: highWatermark)
        switch replica.phase {
        case .offline(let outage) where outage.isCorrupt:
            replica.updateOutage(
                .corrupt(corrupt, isAcknowledged: outage.corruption == .known, probe: nil))
        case .opening, .paused, .offline:
            replica.leaveService(
                "\(LogError.corrupt(at: corrupt.offset))",
                .corrupt(corrupt, isAcknowledged: false, probe: nil))
        case .open, .closed:
            return invariant(false, "\(name) was given a corrupt log while it was \(replica.phase)")
        }
        advance()
    }

    /// Continues the repair after the controller has acknowledged the report of corruption.
    func reportAcknowledged() {
        guard var outage = replica.outage else { return }
        outage.markCorruptionAcknowledged()
        replica.updateOutage(outage.location)
        advance()
    }

    /// Probes the leader or truncates the log, if the repair is ready for that.
    func advance() {
        guard let outage = replica.outage,
            case .corrupt(let corrupt, let isAcknowledged, let probe) = outage.location
        else { return }
        guard !corrupt.opened.disk.hasFailed else {
            return replica.reopener.abandon(corrupt.opened, outage.reason)
        }
        guard let assignment else { return cancelProbe() }
        if let error = corrupt.readError, assignment.leader == nil {
            return replica.reopener.reopenUnreadableLog(after: error)
        }
        // P3: nothing is truncated while the controller counts this replica in the ISR or ELR.
        let repair = CorruptionRepair(
            local: environment.nodeID, assignment: assignment, isAcknowledged: isAcknowledged,
            removesNothing: corrupt.isOnlyTailMissing)
        if corrupt.lacksOnlyUnsynced, repair.isOnlyCandidate {
            // As after a power loss: the flush policy has accepted this loss, and no replica has more.
            return truncate(corrupt, refetchingFrom: environment.nodeID)
        }
        switch repair.decision {
        case .keep:
            cancelProbe()
        case .truncate(let leader):
            truncate(corrupt, refetchingFrom: leader)
        case .probe(let leader):
            let epoch = assignment.leaderEpoch
            if let probe, probe.leader == leader, probe.position.leaderEpoch == epoch { return }
            cancelProbe()
            let log = corrupt.opened.log
            let position = PartitionFollower.Position(
                ofLogTruncatedTo: corrupt.offset, lastEpoch: log.epoch(before: corrupt.offset),
                logStartOffset: log.logStartOffset, leaderEpoch: epoch)
            update { _, probe in probe = RepairProbe(leader: leader, position: position) }
            environment.fetchers.follow(replica, leader: leader, position: position)
        }
    }

    func cancelProbe() {
        guard case .corrupt(_, _, let probe?)? = replica.outage?.location else { return }
        update { _, probe in probe = nil }
        environment.fetchers.unfollow(
            replica.id, leader: probe.leader, leaderEpoch: probe.position.leaderEpoch)
    }

    /// Handles the leader's response to the probe.
    func probeCompleted(_ delivery: FollowerDelivery) -> FollowerAppendResult {
        // P9: a response counts only for the position and epoch that were requested.
        guard case .corrupt(let corrupt, _, let probe?)? = replica.outage?.location,
            delivery.requested == probe.position, delivery.leaderEpoch == probe.position.leaderEpoch
        else { return .ignored }
        let log = corrupt.opened.log
        let content: RepairProbeResult.Content =
            switch delivery.content {
            case .batches(let bytes): .served(hasRecords: bytes.readableBytes > 0)
            case .purged: .served(hasRecords: true)
            case .diverging(let end):
                .diverging(commonEnd: min(end.endOffset, log.endOffset(for: end.epoch).endOffset))
            case .failed(.offsetOutOfRange): .outOfRange
            case .failed: .failed
            }
        let decision = RepairProbeResult(
            content, corruptOffset: corrupt.offset, logStartOffset: log.logStartOffset,
            highWatermark: replica.highWatermark, leaderHighWatermark: delivery.highWatermark,
            leaderLogStartOffset: delivery.logStartOffset)
        switch decision {
        case .truncate:
            truncate(corrupt, refetchingFrom: probe.leader)
            return .ignored
        case .probeFrom(let end):
            update { corrupt, _ in corrupt.offset = end }
            cancelProbe()
            advance()
            return .ignored
        case .keep:
            if !probe.hasFailed {
                update { _, probe in probe?.hasFailed = true }
                environment.logger.warning(
                    "keeping the corrupt log: the leader has not shown that it has the records",
                    metadata: ["partition": "\(name)", "leader": "\(probe.leader)"])
            }
            return .failed
        }
    }

    /// Hands the corrupt log over for a storage thread to truncate, close or replace.
    func takeCorruptLog() -> CorruptLog? {
        cancelProbe()
        guard let outage = replica.outage, let corruptLog else { return nil }
        replica.updateOutage(.onStorageThread(outage.corruption))
        return corruptLog
    }

    private func truncate(_ corrupt: CorruptLog, refetchingFrom leader: NodeID) {
        guard let manager = replica.manager, manager.pendingOperations.begin() else { return }
        guard takeCorruptLog() != nil else { return manager.pendingOperations.end() }
        environment.logger.info(
            "truncating the corrupt log to refetch its records",
            metadata: ["partition": "\(name)", "from": "\(corrupt.offset)", "leader": "\(leader)"])
        manager.repair(replica, corrupt)
    }

    private func update(_ change: (inout CorruptLog, inout RepairProbe?) -> Void) {
        guard case .corrupt(var corrupt, let isAcknowledged, var probe)? = replica.outage?.location
        else {
            return
        }
        change(&corrupt, &probe)
        replica.updateOutage(.corrupt(corrupt, isAcknowledged: isAcknowledged, probe: probe))
    }
}

/// The fetch that checks, before a corrupt log is truncated, that the leader has the records.
struct RepairProbe {
    var leader: NodeID
    /// The position that the follower would have after the truncation.
    var position: PartitionFollower.Position
    /// Whether the leader has responded without showing that it has the records.
    var hasFailed = false
}

/// A log that accepts no appends, and is valid only below `offset`.
struct CorruptLog: Sendable {
    var opened: OpenedLog
    var offset: Offset
    /// Whether the records from `offset` on are missing entirely, so that a truncation removes nothing.
    var isOnlyTailMissing = false
    /// The failed read at `offset`, if no corruption was found below it.
    var readError: LogError?
    /// Whether the only missing records were committed without a sync, and lost by a failed sync.
    var lacksOnlyUnsynced = false
}
