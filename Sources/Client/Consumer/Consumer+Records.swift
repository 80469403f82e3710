import Essentials
import NIOCore
import Synchronization

/// Caches the decoded records of a partition that exceeded the last poll's record limit.
final class DecodedRemainder: Sendable {
    struct Remainder: Sendable {
        var fetcherID: Int
        var end: Offset
        var records: ArraySlice<ConsumedRecord>
    }

    // Locked, because each poll may run on a different thread.
    private let rest = Mutex<Remainder?>(nil)

    /// Returns the records of `taken`, from the cache if possible.
    func records(of taken: ConsumerBuffer.DeliveredRecords) throws(MillraceError) -> ArraySlice<
        ConsumedRecord
    > {
        let known = rest.withLock { rest in
            defer { rest = nil }
            return rest
        }
        if let known, known.fetcherID == taken.fetcherID, known.end == taken.records.end.offset,
            known.records.first?.offset == taken.records.startOffset
        {
            return known.records
        }
        return try taken.records.all()[...]
    }

    func keep(_ records: ArraySlice<ConsumedRecord>, of taken: ConsumerBuffer.DeliveredRecords) {
        rest.withLock {
            $0 = Remainder(
                fetcherID: taken.fetcherID, end: taken.records.end.offset, records: records)
        }
    }
}

extension Consumer {
    /// Returns the next records of any partitions, once `maxRecords` are available or the timeout expires.
    ///
    /// In a group, the returned records count as processed at the next `poll` or `commit`. Commit before `close`, or
    /// the last records are consumed again.
    /// - Returns: An empty array if no records arrived in time or the consumer has ended.
    /// - Throws: A fatal error, after the records that precede it have been returned: `OFFSET_OUT_OF_RANGE`,
    ///   `UNKNOWN_TOPIC_OR_PARTITION`, `CORRUPT_MESSAGE`, an authentication or authorization error, a coordinator's
    ///   rejection of the member such as `FENCED_INSTANCE_ID`, or `CLIENT_CLOSED`. `INVALID_ARGUMENT` if `maxRecords`
    ///   is below 1 or another task is reading.
    public func poll(
        maxRecords count: Int = 500, timeout time: Duration
    ) async throws(MillraceError) -> [ConsumedRecord] {
        guard count > 0 else { throw .invalidArgument("maxRecords must be at least 1") }
        let deadline = core.now + .init(time)
        var records: [ConsumedRecord] = []
        while records.count < count {
            let next = await buffer.next(
                for: .poll, isContinuation: !records.isEmpty, until: deadline)
            guard case .records(let taken) = next else {
                if case .failed(let error) = next { throw error }
                if records.isEmpty, buffer.isDrained { await leaveGroup() }
                break
            }
            let new: ArraySlice<ConsumedRecord>
            do throws(MillraceError) {
                new = try decodedRemainder.records(of: taken)
            } catch {
                // Put the undecodable records back, and return the preceding ones first.
                buffer.withProgress {
                    $0.truncateLast(taken, at: Offset(taken.records.startOffset))
                }
                if records.isEmpty { throw error }
                break
            }
            let fitting = new.prefix(count - records.count)
            records += fitting
            let rest = new.dropFirst(fitting.count)
            if let first = rest.first {
                buffer.withProgress { $0.truncateLast(taken, at: Offset(first.offset)) }
                decodedRemainder.keep(rest, of: taken)
            }
        }
        return records
    }

    // MARK: Positions

    /// The currently assigned partitions.
    public var assignment: [TopicPartition] { buffer.withProgress { $0.assignedPartitions } }

    /// Returns the offset of the next record to be returned, or `nil` if it is not known yet.
    public func position(of partition: TopicPartition) -> Int64? {
        buffer.withProgress { $0.position(of: partition)?.rawValue }
    }

    /// Returns the consumer lag in records as of the last fetch, or `nil` if it is not known yet.
    public func lag(of partition: TopicPartition) -> Int64? {
        buffer.withProgress { $0.lag(of: partition) }
    }

    /// Moves a partition's position to `start` and discards its prefetched records.
    ///
    /// - Throws: `INVALID_ARGUMENT` if the partition is not assigned to this consumer, `CLIENT_CLOSED` or `CANCELLED`.
    public func seek(
        _ partition: TopicPartition, to start: StartPosition
    ) async throws(MillraceError) {
        let isAssigned: Bool = try await core.wait { [fetchers, membership] done in
            done(
                .success(
                    membership?.seek(partition, to: start) ?? fetchers.seek(partition, to: start)))
        }
        guard isAssigned else {
            throw .invalidArgument(
                "cannot seek in \(partition): it is not assigned to this consumer")
        }
    }

    /// Stops fetching and returning records of these partitions until they are resumed.
    ///
    /// To pause a partition before its first fetch, call this from `ConsumerConfiguration.onRebalance`.
    public func pause(_ partitions: [TopicPartition]) { buffer.setPaused(true, partitions) }

    public func resume(_ partitions: [TopicPartition]) { buffer.setPaused(false, partitions) }

    /// Replaces the subscription, without disturbing the partitions of topics that remain subscribed.
    ///
    /// - Throws: `INVALID_ARGUMENT` if the consumer is not in a group, or the subscription is empty.
    public func subscribe(
        to topics: [String], topicPattern: String = ""
    ) throws(MillraceError) {
        guard let membership else { throw Self.notInGroup }
        guard !topics.isEmpty || !topicPattern.isEmpty else {
            throw .invalidArgument("specify at least one topic or a pattern, or close the consumer")
        }
        core.eventLoop.execute {
            membership.subscribe(to: topics, topicPattern: topicPattern)
        }
    }

    static var notInGroup: MillraceError {
        .invalidArgument("this consumer is not in a group; create it with `group:`")
    }
}
