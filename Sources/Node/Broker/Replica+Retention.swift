internal import Configuration
import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// A call that waits until a new log start has reached the in-sync replicas.
struct PendingDeletion {
    var start: Offset
    var deadline: MonotonicTime
    var completion: (Result<Offset, Failure>) -> Void
}

/// What a leader removes from its log: what the topic keeps no longer, and what clients ask it to delete.
extension Replica {
    // MARK: Retention

    /// Removes what the topic keeps no longer.
    ///
    /// - Parameter wallClock: milliseconds since 1970.
    func retain(wallClock: Int64) {
        eventLoop.preconditionInEventLoop()
        do throws(LogError) {
            try log?.rollByWallClock(now: wallClock)
        } catch {
            storageFailed(error)
        }
        guard let inService, let leader, !startMoves.isSurveying,
            let policy = settings.retention, !policy.removesNothing
        else { return }
        let survey = inService.log.survey(below: leader.highWatermark)
        guard !survey.isEmpty else { return }
        startMoves.isSurveying = true
        inService.disk.threads.run { [self] in
            var survey = survey
            let result: Result<Offset?, LogError>
            do throws(LogError) {
                result = .success(try survey.start(by: policy, now: wallClock))
            } catch {
                result = .failure(error)
            }
            eventLoop.execute { [survey] in self.surveyed(survey, result) }
        }
    }

    private func surveyed(_ survey: RetentionSurvey, _ result: Result<Offset?, LogError>) {
        startMoves.isSurveying = false
        // If another broker leads by now, it decides for itself.
        guard let log, leader != nil else { return }
        do throws(LogError) {
            guard let found = try result.get(), let start = try log.confirm(found, by: survey)
            else { return }
            moveStart(to: start)
        } catch {
            // The files that were read may have been removed meanwhile.
            if !log.isOutdated(survey) { storageFailed(error) }
            guard offlineReason == nil else { return }
            environment.logger.warning(
                "can't tell what is too old, trying again later",
                metadata: ["partition": "\(name)", "error": "\(error)"])
        }
    }

    // MARK: Deleting records

    /// Removes the records below `offset`, or all that are committed, from every in-sync replica.
    ///
    /// On the replica's event loop, as is `completion`, which gets the new log start.
    func deleteRecords(
        before offset: Offset?, timeout: Duration,
        completion: @escaping (Result<Offset, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        let start: Offset
        do throws(Failure) {
            start = try deletionStart(offset)
        } catch {
            completion(.failure(error))
            return
        }
        let pending = PendingDeletion(
            start: start, deadline: shard.now + timeout, completion: completion)
        moveStart(to: start) { [self] result in
            switch result {
            case .failure(let error):
                completion(
                    .failure(
                        Failure(error.code, "the records of \(name) are not deleted: \(error)"))
                )
            case .success:
                guard let leader else { return completion(.failure(unavailable())) }
                leader.deletions.append(pending)
                wake()
                confirmDeletions()
            }
        }
    }

    private func deletionStart(_ offset: Offset?) throws(Failure) -> Offset {
        guard let log, let leader else { throw unavailable() }
        guard settings.retention != nil else {
            throw Failure(
                .policyViolation,
                "the cleanup.policy of '\(topic)' is compact alone; records can be deleted only where"
                    + " it includes delete")
        }
        guard let latest = leader.latestOffset else {
            throw Failure(
                .offsetNotAvailable,
                "the new leader of \(name) does not yet know how far its records are committed;"
                    + " try again in a moment")
        }
        let start = offset ?? latest
        guard start >= 0, start <= latest else {
            throw Failure(
                .offsetOutOfRange,
                "\(name) has committed offsets up to \(latest); records before \(start) can't be"
                    + " deleted")
        }
        return max(start, log.logStartOffset)
    }

    /// Answers the calls whose new log start has reached every in-sync replica.
    func confirmDeletions() {
        guard let leader, !leader.deletions.isEmpty else { return }
        let reached = leader.core.leastLogStart
        let done = leader.deletions.filter { $0.start <= reached }
        leader.deletions.removeAll { $0.start <= reached }
        for deletion in done { deletion.completion(.success(leader.core.logStartOffset)) }
    }

    func failOverdueDeletions(of leader: LeadingReplica, now: MonotonicTime) {
        let overdue = leader.deletions.filter { $0.deadline <= now }
        guard !overdue.isEmpty else { return }
        leader.deletions.removeAll { $0.deadline <= now }
        let error = Failure(
            .requestTimedOut,
            "the records of \(name) are deleted on its leader, but not yet on every in-sync replica;"
                + " that follows by itself")
        for deletion in overdue { deletion.completion(.failure(error)) }
    }
}
