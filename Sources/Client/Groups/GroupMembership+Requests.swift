import DataProtos
import Essentials
import NIOCore

/// Offset commits, which are sent in order with one request in flight, and client-side assignment.
extension GroupMembership {
    /// Commits the valid offsets among `offsets`, and fails `done` if any belong to lost partitions.
    ///
    /// - Parameter commitsAll: Whether the offsets represent all delivered records, so that any lost partition with
    ///   uncommitted records fails the commit.
    func commit(
        _ offsets: [GroupOffset], commitsAll: Bool = false,
        done: @escaping OffsetCommitQueue.Completion
    ) {
        guard !hasLeft else { return done(.failure(.closed)) }
        let outdated = Set(offsets.lazy.filter(isOutdated).map(\.topicPartition))
        let lost = commitsAll ? outdated.union(takeLostUncommitted()) : outdated
        let current = offsets.filter { !outdated.contains($0.topicPartition) }
        let outcome =
            lost.isEmpty
            ? commits.add(current, done: done)
            : commits.add(current) { _ in
                done(.failure(Self.partitionsLostError(for: lost.sorted())))
            }
        outcome?.complete()
        sendCommits()
    }

    static func partitionsLostError(for names: [TopicPartition]) -> MillraceError {
        MillraceError(
            .staleMemberEpoch,
            "the consumer has lost \(names.map(\.description).joined(separator: ", ")); the new"
                + " owner resumes from the last committed offset")
    }

    /// Commits the processed records if auto-commit is enabled, and calls `next` after all pending commits.
    ///
    /// - Parameter names: `nil` for all partitions.
    func commitProcessed(
        of names: [TopicPartition]? = nil, then next: @escaping @Sendable () -> Void
    ) {
        var finished: [GroupOffset] = []
        if configuration.autoCommitInterval != nil {
            finished = commits.changed(in: buffer.withProgress { $0.processedOffsets(of: names) })
        }
        commit(finished) { [core] result in
            if case .failure(let error) = result { core.configuration.onRetry?(error) }
            next()
        }
    }

    /// Sends the queued offsets, unless a commit is in flight.
    func sendCommits() {
        guard coordinator.isJoined, let offsets = commits.next() else { return }
        var request = WireCommitOffsetsRequest()
        request.group = group
        request.memberID = memberID
        request.memberEpoch = epoch
        request.offsets = offsets.map(WireOffsetCommit.init)
        let isSent = coordinator.call(
            "CommitOffsets", request, timeout: core.configuration.requestTimeout
        ) { result in self.committed(result) }
        if !isSent { commits.requeue() }
    }

    private func committed(_ result: Result<WireCommitOffsetsResponse, Failure>) {
        switch result {
        case .success(let response):
            for outcome in commits.succeeded(response.results.errors) { outcome.complete() }
            sendCommits()
        case .failure(let error) where CoordinatorErrorKind(error) == .permanent:
            for outcome in commits.failed(MillraceError(error)) { outcome.complete() }
            sendCommits()
        case .failure(let error):
            let isSentAgain = commits.requeue()
            core.configuration.onRetry?(MillraceError(error))
            if isSentAgain, error.status == .deadlineExceeded {
                // The timed-out request may still arrive, and must not overwrite a newer commit.
                coordinator.renewEpoch()
            } else {
                coordinator.callFailed(error)
            }
            // By then, the new epoch or coordinator is usually known.
            core.eventLoop.scheduleTask(in: .milliseconds(50)) { [weak self] in
                self?.sendCommits()
            }
        }
    }

    /// Runs the application's custom assignor.
    func runAssignor(_ task: WireAssignmentTask) {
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
            let assignment = body(members, partitions)
            core.eventLoop.execute { self.propose(assignment, for: task) }
        }
    }

    private func propose(_ assignment: [String: [TopicPartition]], for task: WireAssignmentTask) {
        var ids: [String: String] = [:]
        for topic in task.partitions { ids[topic.topic] = topic.topicID }
        var request = WireUpdateMemberRequest()
        request.group = group
        request.memberID = memberID
        request.memberEpoch = epoch
        request.proposal.groupEpoch = task.groupEpoch
        request.proposal.members = assignment.sorted { $0.key < $1.key }.map { member, names in
            var share = WireMemberAssignment()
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
        _ = coordinator.call("UpdateMember", request, timeout: core.configuration.requestTimeout) {
            [core] (result: Result<WireUpdateMemberResponse, Failure>) in
            // On failure, the coordinator falls back to its own assignor.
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
