import DataProtos
import Essentials
import NIOCore

extension Consumer {
    /// Marks all returned records as processed, commits them, and waits until the commit is durable.
    ///
    /// While `forEach` is running, only records whose handlers have returned are committed.
    /// - Throws: `STALE_MEMBER_EPOCH` or `UNKNOWN_MEMBER_ID` if partitions with uncommitted records were lost since the
    ///   last call; other members consume those records again, and the remaining partitions are still committed. Also
    ///   `INVALID_ARGUMENT` without a group, `GROUP_AUTHORIZATION_FAILED`, `REQUEST_TIMED_OUT`, `CLIENT_CLOSED` or
    ///   `CANCELLED`.
    public func commit() async throws(MillraceError) {
        try await commitAndWait(nil)
    }

    /// Commits the given offsets and waits until they are durable.
    ///
    /// Pass `ConsumedRecords.commitOffset` or `ConsumedRecord.commitOffset`, optionally with metadata. Commits are
    /// applied in call order, so an earlier commit never overwrites a later one.
    /// - Throws: `STALE_MEMBER_EPOCH` if a partition is lost, or was lost and reassigned after the records were
    ///   consumed; `OFFSET_METADATA_TOO_LARGE`; or an error of `commit()`.
    public func commit(_ offsets: [GroupOffset]) async throws(MillraceError) {
        try await commitAndWait(offsets)
    }

    private func commitAndWait(_ offsets: [GroupOffset]?) async throws(MillraceError) {
        guard let membership else { throw Self.notInGroup }
        let timeout = TimeAmount(core.configuration.requestTimeout)
        let result = await OneShot<Result<Void, MillraceError>>.value(
            whenCancelled: .failure(.cancelled.withUnknownOutcome)
        ) { promise in
            let timer = core.eventLoop.scheduleTask(in: timeout) {
                _ = promise.resolve(.failure(Self.commitTimedOut))
            }
            startCommit(offsets, membership) { result in
                timer.cancel()
                promise.resolve(result)
            }
        }
        try result.get()
    }

    /// Commits `offsets`, or all returned records if `nil`, without waiting.
    ///
    /// - Parameter completion: Called once on the client's event loop with the result of `commit`. Must not block.
    /// - Throws: `INVALID_ARGUMENT` if the consumer is not in a group.
    public func commitAsync(
        _ offsets: [GroupOffset]? = nil,
        completion: @escaping @Sendable (Result<Void, MillraceError>) -> Void = { _ in }
    ) throws(MillraceError) {
        guard let membership else { throw Self.notInGroup }
        startCommit(offsets, membership, completion)
    }

    /// Starts committing `offsets`, or all returned records.
    ///
    /// Manually committed records are marked as processed, so that an auto-commit cannot move the offset back.
    private func startCommit(
        _ offsets: [GroupOffset]?, _ membership: GroupMembership,
        _ done: @escaping OffsetCommitQueue.Completion
    ) {
        buffer.withProgress { progress in
            if let offsets {
                for offset in offsets { progress.finish(upTo: offset) }
            } else {
                progress.finishOutstanding()
            }
            let commitsAll = offsets == nil
            let wanted = offsets ?? progress.processedOffsets()
            // Enqueue the commit before the loop learns that partitions are idle, so that it precedes their release.
            core.eventLoop.execute {
                membership.commit(wanted, commitsAll: commitsAll, done: done)
            }
        }
    }

    /// Returns the group's committed offsets, omitting partitions that have none.
    ///
    /// - Throws: `INVALID_ARGUMENT` without a group, `GROUP_AUTHORIZATION_FAILED`, `COORDINATOR_NOT_AVAILABLE`,
    ///   `NETWORK_EXCEPTION`, `CLIENT_CLOSED` or `CANCELLED`.
    public func committed(
        _ partitions: [TopicPartition]
    ) async throws(MillraceError) -> [TopicPartition: GroupOffset] {
        guard let membership else { throw Self.notInGroup }
        var request = WireFetchOffsetsRequest()
        request.group = membership.group
        request.partitions = Dictionary(grouping: partitions, by: \.topic).map { topic, names in
            var partitions = WireTopicPartitions()
            partitions.topic = topic
            partitions.partitions = names.map(\.partition)
            return partitions
        }
        let response: WireFetchOffsetsResponse = try await core.callAnyBroker(
            CoordinatorConnection.path("FetchOffsets"), request)
        var committed: [TopicPartition: GroupOffset] = [:]
        for offset in response.offsets where offset.hasOffset {
            let name = TopicPartition(topic: offset.topic, partition: offset.partition)
            committed[name] = GroupOffset(
                topic: offset.topic, partition: offset.partition, offset: offset.offset,
                leaderEpoch: offset.hasLeaderEpoch ? offset.leaderEpoch : nil,
                metadata: offset.metadata)
        }
        return committed
    }

    /// Commits the processed records if auto-commit is enabled, even in a cancelled task.
    func commitProcessed() async {
        guard let membership else { return }
        await withCheckedContinuation { waiting in
            core.eventLoop.execute { membership.commitProcessed { waiting.resume() } }
        }
    }

    private static var commitTimedOut: MillraceError {
        MillraceError(
            .requestTimedOut,
            "the group coordinator did not acknowledge the commit in time; the offsets will still"
                + " be committed if it becomes reachable soon",
            isOutcomeUnknown: true)
    }
}
