internal import Configuration
package import Essentials
internal import Logging
package import NIOCore
package import Raft

/// How an operator's change of the voters is carried out.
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
    /// How long after a refusal that may pass the change is tried again.
    static let changePause = TimeAmount.milliseconds(50)

    /// An operator's request, from its arrival until it is answered.
    private struct VoterRequest {
        var change: VoterChange
        var options: VoterChangeOptions
        var deadline: NIODeadline
        var check: (_ levels: ClosedRange<Int32>?) throws(QuorumError) -> Void = { _ in }
        var completion: (Result<[Voter], QuorumError>) -> Void
    }

    /// Makes a controller that observes the log a voter, in place of a silent voter with the same node id.
    ///
    /// While it has not caught up, or another change is under way, it is tried again until `deadline`.
    /// - Parameters:
    ///   - directory: the id of its metadata log directory; `nil` if only one replica has this id.
    ///   - check: refuses a replica, before each try, by the levels of metadata that it understands;
    ///     `nil` if it has not said.
    ///   - completion: called once, on the event loop, with the voters when that is committed.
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
                        "a voter needs an id of 0 or more, and the host and port that it listens at"
                    )))
        }
        carryOut(
            VoterRequest(
                change: .add(Voter(id: id, directory: directory, host: host, port: port)),
                options: options, deadline: deadline, check: check, completion: completion),
            since: now)
    }

    /// Makes a voter an observer.
    ///
    /// - Parameter directory: if it is given, only a voter with this directory is removed.
    package func removeVoter(
        id: NodeID, directory: DirectoryID?, options: VoterChangeOptions = VoterChangeOptions(),
        deadline: NIODeadline, completion: @escaping (Result<[Voter], QuorumError>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        carryOut(
            VoterRequest(
                change: .remove(id: id, directory: directory), options: options, deadline: deadline,
                completion: completion), since: now)
    }

    /// Plans a request, appends its next step, and continues when that is committed.
    ///
    /// - Parameter start: only fetches from then on prove that a voter is live.
    private func carryOut(_ request: VoterRequest, since start: MonotonicTime) {
        guard let running else { return request.completion(.failure(.stopped)) }
        guard let leading = running.leading else {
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
            admit(.caller(.changeVoters(step)))
            try append(step) { offset in
                wait(for: offset, leading, request.deadline, committed, in: running)
            }
        } catch {
            retry(request, after: error, since: start, in: running)
        }
    }

    /// Returns what adds the new directory of a voter, once the removal of the old one is committed.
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
            // The commit is reported while effects are performed, so the next step waits for its own turn.
            self.eventLoop.assumeIsolated().execute { self.carryOut(rest, since: self.now) }
        }
    }

    /// Tries a request again after a refusal that may pass, or else reports the refusal.
    private func retry(
        _ request: VoterRequest, after error: VoterChangeError, since start: MonotonicTime,
        in running: Participation
    ) {
        let (failure, policy) = error.meaning(for: request.change)
        // After a long wait the voters have to prove again that they are live.
        let start = policy == .untilDeadline && !request.options.isDryRun ? now : start
        guard policy != .never, now < start + running.raft.config.checkQuorumTimeout,
            eventLoop.now + Self.changePause < request.deadline
        else { return request.completion(.failure(failure)) }
        _ = eventLoop.assumeIsolated().scheduleTask(in: Self.changePause) {
            self.carryOut(request, since: start)
        }
    }

    /// Appends the voter set with this change.
    ///
    /// - Parameter appended: called with the offset of its record, before that may be committed.
    func append(
        _ change: VoterChange, _ appended: (Offset) -> Void = { _ in }
    ) throws(VoterChangeError) {
        guard let running else { throw .notLeader(nil, epoch: epoch) }
        let made = try running.raft.changeVoters(change, now: now)
        appended(made.offset)
        perform(made.effects, fetched: nil, in: running)
    }

    private func wait(
        for offset: Offset, _ epoch: LeaderEpoch, _ deadline: NIODeadline,
        _ completion: @escaping (Result<[Voter], QuorumError>) -> Void, in running: Participation
    ) {
        let token = newToken()
        let timeout = eventLoop.scheduleTask(deadline: deadline) {
            guard let change = running.waiting.changes.removeValue(forKey: token) else { return }
            change.complete(
                .failure(
                    .unknownOutcome(
                        "the change of the voters was written, and is not committed yet; look at "
                            + "the quorum's status before trying again")))
        }
        running.waiting.changes[token] = WaitingCallers.Change(
            offset: offset, epoch: epoch, complete: completion, timeout: timeout)
    }

    func changesCommitted(below end: Offset, in running: Participation) {
        endChanges(in: running, .success(voters)) { $0.offset < end }
    }

    func changesInterrupted(_ epoch: LeaderEpoch, in running: Participation) {
        let error = QuorumError.unknownOutcome(
            "this controller lost the leadership before it knew whether the change was committed; look at "
                + "the quorum's status before trying again")
        endChanges(in: running, .failure(error)) { $0.epoch <= epoch }
    }

    private func endChanges(
        in running: Participation, _ result: Result<[Voter], QuorumError>,
        where isOver: (WaitingCallers.Change) -> Bool
    ) {
        guard !running.waiting.changes.isEmpty else { return }
        let over = running.waiting.changes.filter { isOver($0.value) }
        for token in over.keys.sorted(by: { $0.rawValue < $1.rawValue }) {
            // A caller that was told before may have ended the participation, and with it the others.
            guard let change = running.waiting.changes.removeValue(forKey: token) else { continue }
            change.timeout.cancel()
            change.complete(result)
        }
    }

    // MARK: This node's own entry

    /// A voter that listens elsewhere than the voter set says tells the leader.
    func tellOwnAddress() {
        guard let running, !running.isTellingAddress, let listener = options.listener,
            listener.port > 0, running.raft.isVoter,
            var voter = running.raft.voterSet?[options.local],
            voter.host != listener.host || voter.port != listener.port,
            let leader = running.raft.leader
        else { return }
        voter.host = listener.host
        voter.port = listener.port
        if leader == options.local { return update(voter, in: running) }
        voter.directory = options.directory
        running.isTellingAddress = true
        ask(
            PeerQuestion(
                participation: running.number, peer: leader, respondent: leader,
                id: RequestID(rawValue: 0), purpose: .updateVoter, maxBytes: 0),
            PeerRequest(.updateVoter(voter, epoch: epoch)), in: running)
    }

    /// Another voter says where it listens.
    func takeUpdate(of voter: Voter, in running: Participation) {
        guard var entry = running.raft.voterSet?[voter.id], entry.isSame(as: voter.key),
            PeerAddresses.isUsable(Endpoint(host: voter.host, port: voter.port)),
            entry.host != voter.host || entry.port != voter.port
        else { return }
        entry.host = voter.host
        entry.port = voter.port
        update(entry, in: running)
    }

    private func update(_ voter: Voter, in running: Participation) {
        guard running.leading != nil else { return }
        let change = VoterChange.update(voter)
        admit(.caller(.changeVoters(change)))
        do throws(VoterChangeError) {
            try append(change)
            logger.info("a voter listens elsewhere", metadata: ["voter": "\(voter)"])
        } catch {
            // The voter asks again.
            logger.debug("a voter was not updated", metadata: ["error": "\(error)"])
        }
    }

    // MARK: Levels

    /// More replicas than this don't fetch from one leader.
    private static let maxLevels = 8_192

    /// Notes which metadata records a replica that fetches understands.
    func noteLevels(
        _ levels: ClosedRange<Int32>, of replica: ReplicaKey, in running: Participation
    ) {
        guard case .leader = running.raft.role else { return }
        if running.levels[replica] == nil, running.levels.count >= Self.maxLevels {
            running.levels = [:]
        }
        running.levels[replica] = levels
    }

    /// What each replica understands that has fetched from this leader and is no voter.
    package var observerLevels: [ReplicaKey: ClosedRange<Int32>] {
        guard let running else { return [:] }
        guard let set = running.raft.voterSet else { return running.levels }
        return running.levels.filter { !set.isVoter($0.key) }
    }

    /// The levels of metadata records that a replica understands; `nil` if it has not fetched from
    /// this leader since it leads.
    package func metadataLevels(of replica: ReplicaKey) -> ClosedRange<Int32>? {
        if replica.id == options.local, replica.directory.map({ $0 == options.directory }) ?? true {
            return options.metadataLevels
        }
        return running?.levels[replica]
    }
}
