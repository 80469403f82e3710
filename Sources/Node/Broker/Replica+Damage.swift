import Essentials
import Glibc
import Logging
import NIOCore
import Records
import Replication
import Storage

/// What a replica does when its log is found to be damaged.
///
/// It leaves service at once, a storage thread reads the whole log, and what is bad is cut off and fetched
/// again; `DamageRepair` decides when that may be done. A leader stays in service while no other replica
/// could take its place: what it still has could be the last copy. See `BadRecords`.
extension Replica {
    /// Carries out what an error of this replica's log means for it; `StorageVerdict` decides that.
    ///
    /// - Parameter offset: of the record that could not be read, if it was that.
    @discardableResult
    func storageFailed(
        _ error: LogError, during work: StorageVerdict.Work = .use, readingAt offset: Offset? = nil
    ) -> StorageVerdict {
        eventLoop.preconditionInEventLoop()
        let verdict =
            inService?.disk.judge(error, during: work) ?? StorageVerdict(error, during: work)
        switch verdict {
        case .refused, .tryAgain, .noRoom:
            break
        case .unreadable:
            foundUnreadable(error)
        case .replicaDamaged:
            foundDamage("\(error)", readingAt: offset)
        case .replicaOffline, .directoryOffline, .brokerStops:
            goOffline("\(error)")
        }
        return verdict
    }

    /// What a client is told whose read has failed.
    func readFailed(_ error: LogError, at offset: Offset? = nil) -> Failure {
        let verdict = storageFailed(error, readingAt: offset)
        guard verdict == .replicaDamaged, offlineReason == nil else {
            return Failure(error.code, "\(error)")
        }
        if let offset, let known = badRecords.error(at: offset, of: self) { return known }
        guard offset == nil else {
            // The next try is told which records are bad.
            return Failure(.kafkaStorageError, "\(error)")
        }
        return Failure(
            status: .dataLoss,
            "records of \(name) can't be read, and no other replica has them: \(error)")
    }

    /// Records are bad: stops all service and finds out how many, unless no other replica could serve.
    func foundDamage(_ reason: String, readingAt offset: Offset? = nil) {
        eventLoop.preconditionInEventLoop()
        guard let log else { return }
        guard !isLastHolder else { return keepServing(log, reason, readingAt: offset) }
        examineLog(reason, isCorrupt: true)
    }

    /// Stops all service, and has the whole log read to find out what must be fetched again.
    ///
    /// - Parameter isCorrupt: false if reads have only failed.
    func examineLog(_ reason: String, isCorrupt: Bool) {
        guard let inService, let manager, manager.openings.begin() else { return }
        badRecords = BadRecords()
        leaveService(reason, .away(.found))
        manager.examine(self, inService, isCorrupt: isCorrupt)
    }

    /// Whether no other replica leads, nor is known to have all that is committed and to run.
    var isLastHolder: Bool {
        guard let assignment, assignment.leader ?? environment.nodeID == environment.nodeID else {
            return false
        }
        return !(assignment.isr + assignment.eligibleLeaderReplicas).contains { other in
            other != environment.nodeID && shard.brokers[other]?.isActive == true
        }
    }

    private func keepServing(_ log: Log, _ reason: String, readingAt offset: Offset?) {
        if badRecords.reason == nil {
            environment.logger.error(
                "records can't be read, and no other replica could serve: the rest stays readable",
                metadata: ["partition": "\(name)", "reason": "\(reason)"])
        }
        badRecords.reason = reason
        guard let offset, badRecords.beginSearch(at: offset) else { return }
        let search = log.searchBehind(offset)
        environment.onPool { [self] in
            let end = search()
            eventLoop.execute { self.badRecords.add(end.map { offset..<max($0, offset + 1) }) }
        }
    }

    /// Another replica may be able to serve by now.
    func reconsiderDamage() {
        guard let reason = badRecords.reason, !isLastHolder else { return }
        foundDamage(reason)
    }

    /// The log was opened, or looked through, and is damaged.
    func tookDamage(_ damaged: DamagedLog, highWatermark: Offset) {
        self.highWatermark = highWatermark
        switch phase {
        case .offline(var outage) where outage.isDamaged:
            outage.place = .damaged(damaged, isKnown: outage.damage == .known, question: nil)
            phase = .offline(outage)
        case .opening, .paused, .offline:
            leaveService(
                "\(LogError.damaged(at: damaged.offset))",
                .damaged(damaged, isKnown: false, question: nil))
        case .open, .closed:
            return invariant(false, "\(name) was given a damaged log while it was \(phase)")
        }
        repairIfPossible()
    }

    /// The controller counts on this replica no more than it has to.
    func damageIsKnown() {
        guard case .offline(var outage) = phase else { return }
        outage.damageIsKnown()
        phase = .offline(outage)
        repairIfPossible()
    }

    /// Cuts off what is damaged if nobody relies on it, or asks the leader first whether it has that.
    func repairIfPossible() {
        guard case .offline(let outage) = phase,
            case .damaged(let damaged, let isKnown, let question) = outage.place
        else { return }
        guard !damaged.opened.disk.hasFailed else { return abandon(damaged.opened, outage.reason) }
        guard let assignment else { return endRepairQuestion() }
        if let error = damaged.readError, assignment.leader == nil {
            return reopenUnreadableLog(after: error)
        }
        let repair = DamageRepair(
            local: environment.nodeID, assignment: assignment, isKnown: isKnown,
            removesNothing: damaged.endsThere)
        if damaged.lacksOnlyUnsynced, repair.isOnlyCandidate {
            // As after a power loss: the flush policy has accepted this loss, and no replica has more.
            return cutDamage(damaged, from: environment.nodeID)
        }
        switch repair.verdict {
        case .keep:
            endRepairQuestion()
        case .cut(let leader):
            cutDamage(damaged, from: leader)
        case .ask(let leader):
            if let question, question.leader == leader,
                question.position.leaderEpoch == assignment.leaderEpoch
            {
                return
            }
            ask(leader, about: damaged, in: assignment.leaderEpoch)
        }
    }

    private func ask(_ leader: NodeID, about damaged: DamagedLog, in epoch: LeaderEpoch) {
        endRepairQuestion()
        let log = damaged.opened.log
        let end = damaged.offset
        let question = RepairQuestion(
            leader: leader,
            position: PartitionFollower.Position(
                ofLogCutAt: end, lastEpoch: log.epoch(before: end),
                logStartOffset: log.logStartOffset, leaderEpoch: epoch))
        changeRepair { _, current in current = question }
        environment.fetchers.follow(self, leader: leader, position: question.position)
    }

    /// Changes what is known of the damage, and what the leader is asked, of a replica with a damaged log.
    private func changeRepair(_ change: (inout DamagedLog, inout RepairQuestion?) -> Void) {
        guard case .offline(var outage) = phase,
            case .damaged(var damaged, let isKnown, var question) = outage.place
        else { return }
        change(&damaged, &question)
        outage.place = .damaged(damaged, isKnown: isKnown, question: question)
        phase = .offline(outage)
    }

    func endRepairQuestion() {
        changeRepair { _, question in
            guard let asked = question else { return }
            question = nil
            environment.fetchers.unfollow(
                id, leader: asked.leader, leaderEpoch: asked.position.leaderEpoch)
        }
    }

    /// The leader has answered whether it has what is damaged here; `RepairAnswer` decides what that means.
    func repairAnswered(_ delivery: FollowerDelivery) -> FollowerReceipt {
        guard case .offline(let outage) = phase,
            case .damaged(let damaged, _, let question?) = outage.place,
            delivery.asked == question.position,
            delivery.leaderEpoch == question.position.leaderEpoch
        else { return .ignored }
        let log = damaged.opened.log
        let content: RepairAnswer.Content =
            switch delivery.content {
            case .batches(let bytes): .served(hasRecords: bytes.readableBytes > 0)
            case .purged: .served(hasRecords: true)
            case .diverging(let end):
                .diverging(
                    commonEnd: min(end.endOffset, log.endOffset(for: end.epoch).endOffset))
            case .failed(.offsetOutOfRange): .outOfRange
            case .failed: .failed
            }
        let answer = RepairAnswer(
            content, damage: damaged.offset, logStartOffset: log.logStartOffset,
            highWatermark: highWatermark, leadersHighWatermark: delivery.highWatermark,
            leadersLogStart: delivery.logStartOffset)
        switch answer {
        case .cut:
            cutDamage(damaged, from: question.leader)
            return .ignored
        case .askFrom(let end):
            changeRepair { damaged, _ in damaged.offset = end }
            endRepairQuestion()
            repairIfPossible()
            return .ignored
        case .keep:
            if !question.isRefused {
                changeRepair { _, question in question?.isRefused = true }
                environment.logger.warning(
                    "the leader does not show that it has what is damaged here, which is kept",
                    metadata: ["partition": "\(name)", "leader": "\(question.leader)"])
            }
            return .failed
        }
    }

    private func cutDamage(_ damaged: DamagedLog, from leader: NodeID) {
        guard let manager, manager.openings.begin() else { return }
        guard giveDamagedLogAway() != nil else { return manager.openings.end() }
        environment.logger.info(
            "cutting off what is damaged, to fetch it again",
            metadata: [
                "partition": "\(name)", "from": "\(damaged.offset)", "leader": "\(leader)",
            ])
        manager.repair(self, damaged)
    }

    /// Lets a storage thread have the damaged log, to cut it or to put another one in its place.
    func giveDamagedLogAway() -> DamagedLog? {
        endRepairQuestion()
        guard case .offline(var outage) = phase,
            case .damaged(let damaged, _, _) = outage.place
        else { return nil }
        outage.place = .away(outage.damage)
        phase = .offline(outage)
        return damaged
    }

    /// Checks the batches that a follower is given for the second time: it may have refused them.
    ///
    /// - Throws: when a batch is bad, so that the follower was right.
    func checkRepeated(
        _ fetch: FollowerFetch, _ bytes: ByteBuffer, by leader: LeadingReplica
    ) throws(LogError) {
        guard bytes.readableBytes > 0 else { return }
        let last = leader.served.updateValue(fetch.position, forKey: fetch.follower)
        guard last == fetch.position else { return }
        let flaw = bytes.withUnsafeReadableBytes { bytes -> RecordError? in
            var rest = bytes[...]
            do throws(RecordError) {
                while !rest.isEmpty {
                    let start = UnsafeRawBufferPointer(rebasing: rest)
                    let header = try RecordBatchHeader(parsing: start)
                    guard header.totalSize <= start.count else { break }
                    try header.checkCRC(
                        UnsafeRawBufferPointer(rebasing: start[..<header.totalSize]))
                    rest = rest.dropFirst(header.totalSize)
                }
                return nil
            } catch {
                return error
            }
        }
        guard let flaw else { return }
        throw .corruptBatch(segment: "\(name) from offset \(fetch.position)", position: 0, flaw)
    }
}

/// What a leader is asked before a damaged log is cut.
struct RepairQuestion {
    var leader: NodeID
    /// Where a follower would be whose log is cut already.
    var position: PartitionFollower.Position
    /// The leader has answered, and did not show that it has the records.
    var isRefused = false
}

/// A log to which nothing is appended, and that is good only below `offset`.
struct DamagedLog: Sendable {
    var opened: OpenedLog
    var offset: Offset
    /// Records are missing from there on, and nothing is left of them that could be cut off.
    var endsThere = false
    /// The failed read at `offset`, if no corruption was found below it.
    var readError: LogError?
    /// Only records are missing that were committed without a sync, and that a failed sync has lost.
    var lacksOnlyUnsynced = false
}

extension ReplicaManager {
    /// Reads all of a log that was found damaged; ends what the caller has begun with `openings`.
    ///
    /// - Parameters:
    ///   - end: where it is known to be damaged from, if that need not be looked for.
    ///   - isCorrupt: false if reads have only failed; the log is then marked only if corruption is found.
    func examine(
        _ replica: Replica, _ opened: OpenedLog, damagedFrom end: Offset? = nil,
        isCorrupt: Bool = true
    ) {
        onPool { [self] in
            let outcome = Self.examine(opened, damagedFrom: end, isCorrupt: isCorrupt)
            replica.eventLoop.execute {
                self.opened(replica, outcome.map { ($0, replica.highWatermark) })
            }
        }
    }

    /// - Returns: a failure when the log has to be opened anew, as its folder is gone.
    private static func examine(
        _ opened: OpenedLog, damagedFrom end: Offset?, isCorrupt: Bool
    ) -> Result<Opening, LogError> {
        let (log, disk) = (opened.log, opened.disk)
        let all = DamagedLog(opened: opened, offset: log.logStartOffset)
        if !disk.directory.hasFolder(log.folder), disk.directory.hasFolder(".") {
            let error = FileError("find", log.directory, code: ENOENT)
            try? log.close(clean: false)
            return .failure(.io(error))
        }
        do throws(LogError) {
            // First, so that after a restart the log is not taken for a good one.
            if isCorrupt { try log.markDamaged(at: log.logStartOffset) }
            var end = end
            if end == nil, let (offset, error) = try log.verify() {
                if error.isUnreadable {
                    let unreadable = DamagedLog(opened: opened, offset: offset, readError: error)
                    return .success(.damaged(unreadable))
                }
                end = offset
            }
            guard let offset = end else {
                try log.markSound()
                return .success(.sound(opened))
            }
            try log.markDamaged(at: offset)
            return .success(.damaged(DamagedLog(opened: opened, offset: offset)))
        } catch {
            // Nothing of a log that can't be read is worth keeping, once another replica has its records.
            _ = disk.judge(error, during: .note)
            return .success(.damaged(all))
        }
    }

    /// Cuts off what is damaged; ends what the caller has begun with `openings`.
    func repair(_ replica: Replica, _ damaged: DamagedLog) {
        onPool { [self] in
            let failure: LogError?
            do throws(LogError) {
                try damaged.opened.log.cutDamage(at: damaged.offset)
                failure = nil
            } catch {
                _ = damaged.opened.disk.judge(error, during: .note)
                failure = error
            }
            replica.eventLoop.execute { self.repaired(replica, damaged, failure) }
        }
    }

    private func repaired(_ replica: Replica, _ damaged: DamagedLog, _ failure: LogError?) {
        let highWatermark = replica.highWatermark
        guard let failure else {
            return opened(replica, .success((.sound(damaged.opened), highWatermark)))
        }
        replica.failedOpenings += 1
        if replica.failedOpenings == 1 {
            logger.error(
                "can't cut off what is damaged, trying again",
                metadata: ["partition": "\(replica.name)", "error": "\(failure)"])
        }
        replica.eventLoop.scheduleTask(in: Self.pause(after: replica.failedOpenings)) {
            self.opened(replica, .success((.damaged(damaged), highWatermark)))
        }
    }
}
