internal import Essentials
internal import NIOCore
internal import Protocol

/// Offsets are committed in order, one request at a time.
extension GroupMembership {
    /// Commits what may be committed of `offsets`, and tells if something else was among them.
    ///
    /// - Parameter isEverything: the offsets stand for all that the reader was given, so partitions that were lost
    ///   with some of it are among them.
    func commit(
        _ offsets: [GroupOffset], isEverything: Bool = false,
        done: @escaping OffsetCommits.Completion
    ) {
        guard !hasLeft else { return done(.failure(.closed)) }
        let outdated = Set(offsets.lazy.filter(isOutdated).map(\.topicPartition))
        let lost = isEverything ? outdated.union(takeLostWork()) : outdated
        let current = offsets.filter { !outdated.contains($0.topicPartition) }
        let outcome =
            lost.isEmpty
            ? commits.add(current, done: done)
            : commits.add(current) { _ in done(.failure(Self.loss(of: lost.sorted()))) }
        outcome?.tell()
        sendCommits()
    }

    static func loss(of names: [TopicPartition]) -> MillraceError {
        MillraceError(
            .staleMemberEpoch,
            "the consumer has lost \(names.map(\.description).joined(separator: ", ")); whoever reads"
                + " there now has begun after the last offset that was committed")
    }

    /// Commits what the reader has finished, if that is not left to the application, and waits for all commits
    /// that are under way.
    ///
    /// - Parameter names: `nil` for all partitions.
    func commitFinished(
        of names: [TopicPartition]? = nil, then next: @escaping @Sendable () -> Void
    ) {
        var finished: [GroupOffset] = []
        if configuration.autoCommitInterval != nil {
            finished = commits.news(in: buffer.withProgress { $0.finished(of: names) })
        }
        commit(finished) { [core] result in
            if case .failure(let error) = result { core.configuration.onRetry?(error) }
            next()
        }
    }

    /// Sends what has gathered, unless a request is under way.
    func sendCommits() {
        guard link.isJoined, let offsets = commits.next() else { return }
        var request = WireCommitOffsetsRequest()
        request.group = group
        request.memberID = memberID
        request.memberEpoch = epoch
        request.offsets = offsets.map(WireOffsetCommit.init)
        let isSent = link.call(
            "CommitOffsets", request, timeout: core.configuration.requestTimeout
        ) { result in self.committed(result) }
        if !isSent { commits.sendAgain() }
    }

    private func committed(_ result: Result<WireCommitOffsetsResponse, Failure>) {
        switch result {
        case .success(let answer):
            for outcome in commits.answered(answer.results.errors) { outcome.tell() }
            sendCommits()
        case .failure(let error) where CoordinatorFault(error) == .permanent:
            for outcome in commits.refused(MillraceError(error)) { outcome.tell() }
            sendCommits()
        case .failure(let error):
            let isSentAgain = commits.sendAgain()
            core.configuration.onRetry?(MillraceError(error))
            if isSentAgain, error.status == .deadlineExceeded {
                // The request may still arrive, and must not undo a newer one.
                link.renewEpoch()
            } else {
                link.callFailed(error)
            }
            // A newer epoch, or another coordinator, is mostly known by then.
            core.eventLoop.scheduleTask(in: .milliseconds(50)) { [weak self] in
                self?.sendCommits()
            }
        }
    }

    /// Has the application's own assignor share out the partitions.
    func share(_ task: WireAssignmentTask) {
        guard let body = configuration.assignor.body, task.assignor == configuration.assignor.name
        else { return }
        let members = task.members.map { member in
            GroupAssignor.Member(
                id: member.memberID,
                instanceID: member.instanceID.isEmpty ? nil : member.instanceID,
                rack: member.rack.isEmpty ? nil : member.rack, topics: Set(member.topics),
                partitions: member.partitions.flatMap(\.names))
        }
        let partitions = task.partitions.flatMap(\.names)
        Task { [core] in
            let shares = body(members, partitions)
            core.eventLoop.execute { self.propose(shares, for: task) }
        }
    }

    private func propose(_ shares: [String: [TopicPartition]], for task: WireAssignmentTask) {
        var ids: [String: String] = [:]
        for topic in task.partitions { ids[topic.topic] = topic.topicID }
        var request = WireUpdateMemberRequest()
        request.group = group
        request.memberID = memberID
        request.memberEpoch = epoch
        request.proposal.groupEpoch = task.groupEpoch
        request.proposal.shares = shares.sorted { $0.key < $1.key }.map { member, names in
            var share = WireProposedShare()
            share.memberID = member
            share.partitions = Dictionary(grouping: names, by: \.topic).map { topic, names in
                var partitions = WireTopicPartitions()
                partitions.topic = topic
                partitions.topicID = ids[topic] ?? ""
                partitions.partitions = names.map(\.partition)
                return partitions
            }
            return share
        }
        _ = link.call("UpdateMember", request, timeout: core.configuration.requestTimeout) {
            [core] (result: Result<WireUpdateMemberResponse, Failure>) in
            // The coordinator shares the partitions out itself then.
            if case .failure(let error) = result {
                core.configuration.onRetry?(MillraceError(error))
            }
        }
    }
}

extension WireTopicPartitions {
    var names: [TopicPartition] {
        partitions.map { TopicPartition(topic: topic, partition: $0) }
    }
}

extension WireOffsetCommit {
    init(_ offset: GroupOffset) {
        self.init()
        topic = offset.topic
        partition = offset.partition
        self.offset = offset.offset
        if let epoch = offset.leaderEpoch { leaderEpoch = epoch }
        metadata = offset.metadata
    }
}
