import NIOCore

/// Consumes committed records in partition order, as a group member or from manually assigned partitions.
///
/// Iterate with `for try await records in consumer { … }`, call `poll`, or process records concurrently with `forEach`.
/// The consumer prefetches up to a limit and follows leader changes. It is thread-safe, but supports one reading task
/// at a time. It stops at `close()`, or when it and its iterators are released.
///
/// In a group, records count as *processed* when the loop requests the next ones, and only processed records are
/// committed. If a loop exits with an error, the next loop receives the same records again. The library maintains the
/// membership in the background, however long processing takes.
public final class Consumer: AsyncSequence, Sendable {
    public typealias Element = ConsumedRecords
    public typealias Failure = MillraceError

    let client: MillraceClient
    let buffer: ConsumerBuffer
    let fetchers: ConsumerFetchers
    /// `nil` with manual assignment.
    let membership: GroupMembership?
    let decodedRemainder = DecodedRemainder()

    /// Creates a consumer of manually assigned partitions.
    ///
    /// - Parameter includesNewPartitions: Whether to also consume partitions that are later added to these topics, from
    ///   their first record.
    /// - Throws: `INVALID_ARGUMENT` if the partitions are empty or invalid, or the configuration is invalid;
    ///   `CLIENT_CLOSED`.
    public convenience init(
        client: MillraceClient, partitions: [ConsumerAssignment],
        includesNewPartitions: Bool = false,
        configuration: ConsumerConfiguration = .init()
    ) throws(MillraceError) {
        guard !partitions.isEmpty else {
            throw .invalidArgument("specify at least one partition to consume")
        }
        for offset in partitions.compactMap(\.readAtLeast) where !(0..<Int64.max).contains(offset) {
            throw .invalidArgument("readAtLeast must be a valid record offset, not \(offset)")
        }
        try self.init(client, configuration, group: nil)
        core.eventLoop.execute { [fetchers] in
            fetchers.start(partitions, includingNewPartitions: includesNewPartitions)
        }
    }

    /// Creates a consumer that joins a group and subscribes to topics.
    ///
    /// - Parameters:
    ///   - topics: Topic names. A topic that does not exist yet is consumed once it is created.
    ///   - topicPattern: An RE2 regular expression that matches the full names of more topics, including future ones.
    /// - Throws: `INVALID_ARGUMENT` if the group or the subscription is empty, or the configuration is invalid;
    ///   `CLIENT_CLOSED`.
    public convenience init(
        client: MillraceClient, group: String, topics: [String] = [], topicPattern: String = "",
        configuration: ConsumerConfiguration = .init()
    ) throws(MillraceError) {
        guard !group.isEmpty else { throw .invalidArgument("the group name must not be empty") }
        guard !topics.isEmpty || !topicPattern.isEmpty else {
            throw .invalidArgument("specify at least one topic or a pattern to consume")
        }
        try self.init(client, configuration, group: (group, topics, topicPattern))
        core.eventLoop.execute { [weak self, membership] in membership?.start(for: self) }
    }

    private init(
        _ client: MillraceClient, _ configuration: ConsumerConfiguration,
        group: (name: String, topics: [String], pattern: String)?
    ) throws(MillraceError) {
        try configuration.validate()
        guard !client.core.isClosed else { throw .closed }
        self.client = client
        let buffer = ConsumerBuffer(
            configuration, isInGroup: group != nil, eventLoop: client.core.eventLoop)
        let fetchers = ConsumerFetchers(
            core: client.core, buffer: buffer, configuration: configuration,
            isInGroup: group != nil)
        self.buffer = buffer
        self.fetchers = fetchers
        membership = group.map { group in
            GroupMembership(
                core: client.core, buffer: buffer, fetchers: fetchers, group: group.name,
                topics: group.topics, topicPattern: group.pattern, configuration: configuration)
        }
    }

    deinit {
        buffer.abandon(.poll)
        core.eventLoop.execute { [fetchers, membership] in
            if let membership { membership.leave() } else { fetchers.stop() }
        }
    }

    var core: ClientCore { client.core }

    /// With `ConsumerConfiguration.stopsAtEnd`, whether the end offsets came from leaders in contact with a controller.
    ///
    /// Read it after the iteration. If it is false, all brokers still agreed on the leaders, so no records should be
    /// missing.
    public var isEndConfirmed: Bool { buffer.isEndConfirmed }

    /// Stops fetching and ends the iteration after the prefetched records.
    ///
    /// In a group, the iteration ends after the records being processed. Those are then committed and the member
    /// leaves, so that its partitions are reassigned immediately. This happens before `close` returns or, if records
    /// are still being processed, before the loop ends.
    public func close() async {
        guard let membership else {
            await core.run { [fetchers] in fetchers.stop() }
            return buffer.end()
        }
        buffer.abandon(.poll)
        await core.run { membership.leave() }
        if !buffer.isBusy { await leaveGroup() }
    }

    /// Leaves the group, if any, and waits for completion.
    func leaveGroup() async {
        guard let membership else { return }
        await withCheckedContinuation { waiting in
            core.eventLoop.execute { membership.leave { waiting.resume() } }
        }
    }

    public func makeAsyncIterator() -> Iterator {
        Iterator(loop: ConsumerIteration(self))
    }

    public struct Iterator: AsyncIteratorProtocol {
        fileprivate let loop: ConsumerIteration

        /// Returns the next records of any partition, or `nil` at the end, after `close`, or on cancellation.
        ///
        /// - Throws: A fatal error such as `OFFSET_OUT_OF_RANGE`, which ends the consumer. `Consumer.poll` lists them.
        public mutating func next() async throws(MillraceError) -> ConsumedRecords? {
            let consumer = loop.consumer
            switch await consumer.buffer.next(for: loop.reader) {
            case .records(let taken):
                return taken.records
            case .ended, .timedOut:
                if consumer.buffer.isDrained { await consumer.leaveGroup() }
                return nil
            case .failed(let error):
                throw error
            }
        }

        /// Returns the next records, like `next()`.
        ///
        /// - Throws: A fatal error such as `OFFSET_OUT_OF_RANGE`, which ends the consumer. `Consumer.poll` lists them.
        public mutating func next(
            isolation actor: isolated (any Actor)?
        ) async throws(MillraceError) -> ConsumedRecords? {
            try await next()
        }
    }
}

/// One iteration over a consumer, which it retains.
///
/// When it is released, its unprocessed records are returned to the buffer for the next iteration.
final class ConsumerIteration: Sendable {
    let consumer: Consumer
    let reader: ConsumerBuffer.Reader

    init(_ consumer: Consumer) {
        self.consumer = consumer
        reader = .loop(consumer.buffer.newLoopNumber())
    }

    deinit {
        consumer.buffer.abandon(reader)
    }
}
