import Configuration
package import Essentials
import Logging
package import NIOCore
package import Raft

/// Options for an operator's voter change.
package struct VoterChangeOptions: Hashable, Sendable {
    /// Skips the check that the live, caught-up voters are a majority afterwards.
    package var isForced: Bool
    /// Makes all checks and reports the resulting voters, but changes nothing.
    package var isDryRun: Bool

    package init(isForced: Bool = false, isDryRun: Bool = false) {
        self.isForced = isForced
        self.isDryRun = isDryRun
    }
}

/// Changing the voters, one at a time.
extension QuorumNode {
    /// The backoff after a retriable rejection.
    static let changeRetryBackoff = TimeAmount.milliseconds(50)

    /// An operator's pending request.
    private struct VoterRequest {
        var change: VoterChange
        var options: VoterChangeOptions
        var deadline: NIODeadline
        var check: (_ levels: ClosedRange<Int32>?) throws(QuorumError) -> Void = { _ in }
        var completion: (Result<[Voter], QuorumError>) -> Void
    }

    /// Promotes an observing controller to voter, replacing an unreachable voter with the same node id.
    ///
    /// Retries until `deadline` while the controller lags or another change is pending.
    /// - Parameters:
    ///   - directory: its metadata log directory id; `nil` if only one replica has this node id.
    ///   - check: validates the replica's supported metadata levels, `nil` if unknown, before each attempt.
    ///   - completion: called once, on the event loop, with the committed voters.
    package func addVoter(
        id: NodeID, directory: DirectoryID?, host: String, port: Int,
        options: VoterChangeOptions = VoterChangeOptions(), deadline: NIODeadline,
        check: @escaping (_ levels: ClosedRange<Int32>?) throws(QuorumError) -> Void = { _ in },
        completion: @escaping (Result<[Voter], QuorumError>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard id >= 0, PeerAddresses.isUsable(Endpoint(host: host, port: port)) else {
            return completion(
                .failure(
                    .refused(
                        .invalidRequest,
                        "a voter needs a non-negative id and a valid host and port"
                    )))
        }
        execute(
            VoterRequest(
                change: .add(Voter(id: id, directory: directory, host: host, port: port)),
                options: options, deadline: deadline, check: check, completion: completion),
            since: now)
    }

    /// Demotes a voter to observer.
    ///
    /// - Parameter directory: if given, the voter must have this directory id.
    package func removeVoter(
        id: NodeID, directory: DirectoryID?, options: VoterChangeOptions = VoterChangeOptions(),
        deadline: NIODeadline, completion: @escaping (Result<[Voter], QuorumError>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        execute(
            VoterRequest(
                change: .remove(id: id, directory: directory), options: options, deadline: deadline,
                completion: completion), since: now)
    }

    /// Plans a request, appends its next step, and continues when that is committed.
    ///
    /// - Parameter start: only fetches from then on prove that a voter is live.
    private func execute(_ request: VoterRequest, since start: MonotonicTime) {
        guard let running else { return request.completion(.failure(.stopped)) }
        guard let leading = running.leadingEpoch else {
            return request.completion(.failure(.notLeader(leader, epoch: epoch)))
        }
        let plan = Result { () throws(VoterChangeError) in
            try running.raft.plan(
                request.change, isForced: request.options.isForced, requestedAt: start, now: now)
        }
        do throws(QuorumError) {
            try request.check(nil)
            if case .success(let plan) = plan, case .add(let voter)? = plan.steps.last {
                try request.check(metadataLevels(of: voter.key))
            }
        } catch {
            return request.completion(.failure(error))
        }
        do throws(VoterChangeError) {
            let plan = try plan.get()
            guard let step = plan.steps.first, !request.options.isDryRun else {
                return request.completion(.success(plan.voters.voters))
            }
            let committed =
                plan.steps.count > 1
                ? continuation(of: request, with: plan.steps[1]) : request.completion
            trace(.caller(.changeVoters(step)))
            try append(step) { offset in
                awaitCommit(for: offset, leading, request.deadline, committed, in: running)
            }
        } catch {
            retry(request, after: error, since: start, in: running)
        }
    }

    /// Returns the completion that adds a voter's new directory once the old one's removal is committed (R26).
    private func continuation(
        of request: VoterRequest, with addition: VoterChange
    ) -> (Result<[Voter], QuorumError>) -> Void {
        var rest = request
        rest.change = addition
        rest.completion = { result in
            request.completion(
                result.mapError { error in
                    guard case .refused(let code, let reason) = error else { return error }
                    return .refused(
                        code,
                        "the old voter was removed, but the new one was not added: \(reason)")
                })
        }
        return { [rest] result in
            guard case .success = result else { return request.completion(result) }
            // The commit is reported while effects are performed, so the next step is deferred.
            self.eventLoop.assumeIsolated().execute { self.execute(rest, since: self.now) }
        }
    }

    /// Schedules a retry after a retriable rejection, or else fails the request.
    private func retry(
        _ request: VoterRequest, after error: VoterChangeError, since start: MonotonicTime,
        in running: QuorumSession
    ) {
        let (failure, policy) = error.classification(for: request.change)
        // After a long wait the voters have to prove again that they are live.
        let start = policy == .untilDeadline && !request.options.isDryRun ? now : start
        guard policy != .never, now < start + running.raft.config.checkQuorumTimeout,
            eventLoop.now + Self.changeRetryBackoff < request.deadline
        else { return request.completion(.failure(failure)) }
        _ = eventLoop.assumeIsolated().scheduleTask(in: Self.changeRetryBackoff) {
            self.execute(request, since: start)
        }
    }

    /// Appends the voter set with this change.
    ///
    /// - Parameter appended: called with the offset of its record, before that may be committed.
    func append(
        _ change: VoterChange, _ appended: (Offset) -> Void = { _ in }
    ) throws(VoterChangeError) {
        guard let running else { throw .notLeader(nil, epoch: epoch) }
        let changeResult = try running.raft.changeVoters(change, now: now)
        appended(changeResult.offset)
        perform(changeResult.effects, fetched: nil, in: running)
    }

    private func awaitCommit(
        for offset: Offset, _ epoch: LeaderEpoch, _ deadline: NIODeadline,
        _ completion: @escaping (Result<[Voter], QuorumError>) -> Void, in running: QuorumSession
    ) {
        let token = newToken()
        let timeout = eventLoop.scheduleTask(deadline: deadline) {
            guard let change = running.callbacks.changes.removeValue(forKey: token) else { return }
            change.complete(
                .failure(
                    .unknownOutcome(
                        "the voter change was appended, but is not committed yet; check "
                            + "`millrace quorum status` before retrying")))
        }
        running.callbacks.changes[token] = PendingCallbacks.Change(
            offset: offset, epoch: epoch, complete: completion, timeout: timeout)
    }

    func changesCommitted(below end: Offset, in running: QuorumSession) {
        endChanges(in: running, .success(voters)) { $0.offset < end }
    }

    func changesInterrupted(_ epoch: LeaderEpoch, in running: QuorumSession) {
        let error = QuorumError.unknownOutcome(
            "this controller lost the leadership before it knew whether the change was committed; check "
                + "`millrace quorum status` before retrying")
        endChanges(in: running, .failure(error)) { $0.epoch <= epoch }
    }

    private func endChanges(
        in running: QuorumSession, _ result: Result<[Voter], QuorumError>,
        where isOver: (PendingCallbacks.Change) -> Bool
    ) {
        guard !running.callbacks.changes.isEmpty else { return }
        let over = running.callbacks.changes.filter { isOver($0.value) }
        for token in over.keys.sorted(by: { $0.rawValue < $1.rawValue }) {
            // An earlier completion may have ended the session and failed the remaining callers.
            guard let change = running.callbacks.changes.removeValue(forKey: token) else {
                continue
            }
            change.timeout.cancel()
            change.complete(result)
        }
    }

    // MARK: This node's own entry

    /// Reports this voter's address to the leader if it differs from the voter set.
    func reportOwnAddress() {
        guard let running, !running.isReportingAddress, let listener = options.listener,
            listener.port > 0, running.raft.isVoter,
            var voter = running.raft.voterSet?[options.local],
            voter.host != listener.host || voter.port != listener.port,
            let leader = running.raft.leader
        else { return }
        voter.host = listener.host
        voter.port = listener.port
        if leader == options.local { return update(voter, in: running) }
        voter.directory = options.directory
        running.isReportingAddress = true
        sendRequest(
            PeerRequestContext(
                session: running.number, peer: leader, destination: leader,
                id: RequestID(rawValue: 0), purpose: .updateVoter, maxBytes: 0),
            PeerRequest(.updateVoter(voter, epoch: epoch)), in: running)
    }

    /// Handles another voter's address update.
    func handleUpdate(of voter: Voter, in running: QuorumSession) {
        guard var entry = running.raft.voterSet?[voter.id], entry.isSame(as: voter.key),
            PeerAddresses.isUsable(Endpoint(host: voter.host, port: voter.port)),
            entry.host != voter.host || entry.port != voter.port
        else { return }
        entry.host = voter.host
        entry.port = voter.port
        update(entry, in: running)
    }

    private func update(_ voter: Voter, in running: QuorumSession) {
        guard running.leadingEpoch != nil else { return }
        let change = VoterChange.update(voter)
        trace(.caller(.changeVoters(change)))
        do throws(VoterChangeError) {
            try append(change)
            logger.info("updated a voter's address", metadata: ["voter": "\(voter)"])
        } catch {
            // The voter retries.
            logger.debug("a voter was not updated", metadata: ["error": "\(error)"])
        }
    }

    // MARK: Levels

    /// Bounds the number of tracked replicas.
    private static let maxLevels = 8_192

    /// Records the metadata levels that a fetching replica supports.
    func recordLevels(
        _ levels: ClosedRange<Int32>, of replica: ReplicaKey, in running: QuorumSession
    ) {
        guard case .leader = running.raft.role else { return }
        if running.supportedLevels[replica] == nil, running.supportedLevels.count >= Self.maxLevels
        {
            running.supportedLevels = [:]
        }
        running.supportedLevels[replica] = levels
    }

    /// The metadata levels supported by each observer that has fetched from this leader.
    package var observerLevels: [ReplicaKey: ClosedRange<Int32>] {
        guard let running else { return [:] }
        guard let set = running.raft.voterSet else { return running.supportedLevels }
        return running.supportedLevels.filter { !set.isVoter($0.key) }
    }

    /// Returns the metadata levels that a replica supports; `nil` if it has not fetched in this epoch.
    package func metadataLevels(of replica: ReplicaKey) -> ClosedRange<Int32>? {
        if replica.id == options.local, replica.directory.map({ $0 == options.directory }) ?? true {
            return options.metadataLevels
        }
        return running?.supportedLevels[replica]
    }
}
