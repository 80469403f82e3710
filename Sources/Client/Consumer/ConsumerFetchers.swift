import Essentials
import NIOCore

/// Manages a consumer's fetchers, one per partition, on the client's event loop.
///
/// The client and pending requests retain it until the consumer, its membership or the client calls `stop`.
final class ConsumerFetchers: ClientObserver, @unchecked Sendable {
    // Sendable: all mutable state is confined to the client's event loop.

    private let core: ClientCore
    private let buffer: ConsumerBuffer
    private let configuration: ConsumerConfiguration
    private let isInGroup: Bool
    /// The running fetchers, by id.
    private var fetchers: [Int: PartitionFetcher] = [:]
    private var fetcherIDs: [TopicPartition: Int] = [:]
    private var lastFetcherID = 0
    private var isStopped = false
    /// The known partition count of each topic whose new partitions are consumed automatically.
    private var partitionCounts: [String: Int] = [:]
    /// Called after a fatal fetch error has ended the consumer.
    var onFailure: (() -> Void)?
    /// Called when a revoked partition may have become idle, even after `stop`.
    var onProgress: (() -> Void)?

    init(
        core: ClientCore, buffer: ConsumerBuffer, configuration: ConsumerConfiguration,
        isInGroup: Bool
    ) {
        self.core = core
        self.buffer = buffer
        self.configuration = configuration
        self.isInGroup = isInGroup
        buffer.setChangeHandler { [weak self] in
            guard let self else { return }
            self.core.eventLoop.execute { self.resume() }
        }
    }

    /// Starts fetching; must be called once, on the event loop.
    func start(_ assignments: [ConsumerAssignment] = [], includingNewPartitions: Bool = false) {
        // The consumer may have been released in the meantime.
        guard !isStopped else { return }
        if includingNewPartitions {
            for assignment in assignments {
                partitionCounts[assignment.topic] = max(
                    partitionCounts[assignment.topic] ?? 0, Int(assignment.partition) + 1)
            }
        }
        assign(assignments.map { (assignment: $0, epoch: nil) })
        core.observe(self)
    }

    /// Stops fetching, idempotently.
    func stop() {
        isStopped = true
        core.stopObserving(self)
        onFailure = nil
        let running = fetchers.values
        fetchers = [:]
        for fetcher in running { fetcher.stop() }
    }

    // MARK: Partitions

    /// Starts a fetcher for each partition, replacing any existing one.
    ///
    /// `epoch` is the leader epoch of the record before the start position, if known.
    func assign(_ partitions: [(assignment: ConsumerAssignment, epoch: LeaderEpoch?)]) {
        var added: [PartitionFetcher] = []
        for (assignment, epoch) in partitions {
            let name = assignment.topicPartition
            if let old = fetcherIDs[name] { fetchers.removeValue(forKey: old)?.stop() }
            lastFetcherID += 1
            let number = lastFetcherID
            fetcherIDs[name] = number
            buffer.withProgress { $0.add(number, name) }
            core.addTopic(assignment.topic)
            let fetcher = PartitionFetcher(
                id: number, assignment: assignment, epoch: epoch, core: core, buffer: buffer,
                configuration: configuration, isInGroup: isInGroup
            ) { [weak self] error in self?.fetcherEnded(number, error) }
            fetchers[number] = fetcher
            added.append(fetcher)
        }
        for fetcher in added { fetcher.start() }
    }

    /// Stops fetching these partitions, while records in progress can still be finished.
    func revoke(_ names: [TopicPartition]) {
        buffer.revoke(names)
        for name in names {
            if let number = fetcherIDs[name] { fetchers.removeValue(forKey: number)?.stop() }
        }
    }

    func remove(_ names: [TopicPartition]) {
        revoke(names)
        buffer.remove(names)
        for name in names { fetcherIDs[name] = nil }
    }

    /// Restarts a partition at `start`, or returns false if it is not assigned.
    func seek(_ name: TopicPartition, to start: StartPosition) -> Bool {
        guard fetcherIDs[name] != nil, !isStopped else { return false }
        assign([(ConsumerAssignment(name, start: start), nil)])
        return true
    }

    // MARK: ClientObserver

    func metadataChanged() {
        readNewPartitions()
        for fetcher in fetchers.values { fetcher.metadataChanged() }
    }

    private func readNewPartitions() {
        for (topic, known) in partitionCounts {
            let count = core.metadata.topics[topic]?.partitions.count ?? 0
            guard count > known else { continue }
            partitionCounts[topic] = count
            assign(
                (known..<count).map { number in
                    let name = TopicPartition(topic: topic, partition: Int32(number))
                    return (ConsumerAssignment(name, start: .earliest), nil)
                })
        }
    }

    func clientClosed() {
        stop()
        buffer.end(with: .closed)
    }

    func tick(now: NIODeadline) {
        for fetcher in fetchers.values { fetcher.tick(now: now) }
    }

    func suspectLeaders(now: NIODeadline) -> [(reason: LeaderSuspicion, leader: BrokerAddress?)] {
        fetchers.values.compactMap { fetcher in
            fetcher.leaderSuspicion(now: now).map { ($0, fetcher.leader?.address) }
        }
    }

    // MARK: Progress

    /// Resumes the fetchers that were waiting for buffer space.
    private func resume() {
        for number in buffer.withProgress({ $0.takeWaitingFetchers() }) {
            fetchers[number]?.resume()
        }
        onProgress?()
    }

    private func fetcherEnded(_ number: Int, _ error: MillraceError?) {
        fetchers[number] = nil
        if let error {
            let onFailure = onFailure
            stop()
            buffer.end(with: error)
            onFailure?()
        } else if fetchers.isEmpty {
            // A group member is stopped by its membership, after the buffered records are processed.
            if !isInGroup { stop() }
            buffer.end()
        }
    }
}

extension ConsumerAssignment {
    init(_ name: TopicPartition, start: StartPosition) {
        self.init(topic: name.topic, partition: name.partition, start: start)
    }

    var topicPartition: TopicPartition { TopicPartition(topic: topic, partition: partition) }
}
