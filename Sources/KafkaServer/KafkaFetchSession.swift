import BrokerServices
import Essentials
import KafkaWire
import NIOCore
import Network
import Replicas

/// The partitions that one connection fetches, with full requests or an incremental fetch session (KIP-227).
///
/// In both cases an idle partition costs nothing: a `PartitionWatch` reports when it changes. A session ends with its
/// connection; clients start a new one after FETCH_SESSION_ID_NOT_FOUND.
///
/// `@unchecked Sendable`: confined to the connection's event loop.
final class KafkaFetchSession: @unchecked Sendable {
    /// The partitions that a response covers.
    enum Scope {
        case all([KafkaFetchPartition])
        /// The session's partitions that have changed.
        case changes
    }

    /// The memory of a partition with its watch, and of a slot of `cachedPartitions`.
    private static let bytesPerPartition = 400
    private static let bytesPerSlot = 64

    private let eventLoop: any EventLoop
    private let memory: MemoryAccount
    /// 0 if the client has no incremental session.
    private(set) var id: Int32 = 0
    /// The expected session epoch of the next request.
    private var nextEpoch: Int32 = 1
    private var usesTopicIDs = false
    private var isolation = ReadIsolation.uncommitted
    private var cachedPartitions: [KafkaFetchPartition.Key: KafkaFetchPartition] = [:]
    /// The partitions that the next fetch reads.
    private var dirtyPartitions: [KafkaFetchPartition] = []
    /// The partitions watched at a follower, which may lose contact with its leader and miss updates.
    private var watchedAtFollowers: [KafkaFetchPartition] = []
    private var lastReadOrder = 0
    /// The bytes reserved in the `fetchSessions` pool; `nil` if it is full, so no state outlives the request.
    private var reservedBytes: Int? = 0
    private var scheduledWakeup: NIODeadline?

    /// Called when a partition becomes dirty, or at the time set by `wake(at:)`.
    var onWake: (() -> Void)?
    /// The `PartitionService.accessVersion` by which all partitions were last authorized.
    var accessVersion = 0

    init(on eventLoop: any EventLoop, memory: MemoryAccount) {
        self.eventLoop = eventLoop
        self.memory = memory
    }

    /// Applies a request's partitions to the session.
    ///
    /// - Throws: if the session id, the epoch or the use of topic ids does not match.
    func begin(_ request: Kafka.Fetch.Request, version: Int16) throws(Failure) -> Scope {
        let isolation = ReadIsolation(kafka: request.isolationLevel)
        if isolation != self.isolation { invalidateAll() }
        self.isolation = isolation
        guard request.sessionEpoch > 0 else {
            let all = replaceAll(by: request.topics)
            usesTopicIDs = version >= 13
            nextEpoch = 1
            reserveMemory()
            let isWanted = request.sessionEpoch == 0 && version >= 7
            id = isWanted && reservedBytes != nil && !all.isEmpty ? .random(in: 1 ... .max) : 0
            return .all(all)
        }
        guard id != 0, request.sessionID == id else {
            throw Failure(
                .fetchSessionIDNotFound,
                "fetch session \(request.sessionID) is unknown on this connection; start a new one")
        }
        guard request.sessionEpoch == nextEpoch else {
            throw Failure(
                .invalidFetchSessionEpoch,
                "expected fetch session epoch \(nextEpoch), not \(request.sessionEpoch)")
        }
        guard usesTopicIDs == (version >= 13) else {
            throw Failure(
                .fetchSessionTopicIDError, "a fetch session cannot mix topic names and topic ids")
        }
        nextEpoch = nextEpoch == .max ? 1 : nextEpoch + 1
        for topic in request.topics {
            for partition in topic.partitions {
                let key = key(topic.topicID, topic.name, partition.partition)
                add(key, partition, existing: cachedPartitions[key])
            }
        }
        for topic in request.forgottenTopics {
            for partition in topic.partitions {
                if let part = cachedPartitions.removeValue(
                    forKey: key(topic.topicID, topic.name, partition))
                {
                    forget([part])
                }
            }
        }
        reserveMemory()
        if cachedPartitions.isEmpty || reservedBytes == nil {
            // The client starts over with a full fetch.
            id = 0
        }
        return cachedPartitions.isEmpty ? .all([]) : .changes
    }

    var allPartitions: [KafkaFetchPartition] { Array(cachedPartitions.values) }

    var singlePartition: KafkaFetchPartition? {
        cachedPartitions.count == 1 ? cachedPartitions.values.first : nil
    }

    private func replaceAll(by topics: [Kafka.Fetch.Request.Topic]) -> [KafkaFetchPartition] {
        var old = cachedPartitions
        cachedPartitions.removeAll(keepingCapacity: true)
        lastReadOrder = 0
        var all: [KafkaFetchPartition] = []
        for topic in topics {
            for partition in topic.partitions {
                let key = key(topic.topicID, topic.name, partition.partition)
                // For a repeated partition, the last entry wins.
                if let part = cachedPartitions[key] {
                    add(key, partition, existing: part)
                } else {
                    all.append(add(key, partition, existing: old.removeValue(forKey: key)))
                }
            }
        }
        forget(Array(old.values))
        return all
    }

    private func key(_ id: TopicID, _ name: String, _ partition: Int32) -> KafkaFetchPartition.Key {
        KafkaFetchPartition.Key(topicID: id, topic: name, partition: partition)
    }

    @discardableResult
    private func add(
        _ key: KafkaFetchPartition.Key, _ requested: Kafka.Fetch.Request.Topic.Partition,
        existing: KafkaFetchPartition?
    ) -> KafkaFetchPartition {
        let position = KafkaFetchPartition.Position(requested)
        let maxBytes = max(1, Int(requested.partitionMaxBytes))
        let part = existing ?? KafkaFetchPartition(key, position, maxBytes: maxBytes)
        part.maxBytes = maxBytes
        if part.position != position {
            part.position = position
            part.watch?.cancel()
            part.watch = nil
        }
        cachedPartitions[key] = part
        moveToEndOfReadOrder(part)
        if part.watch == nil { markDirty(part) }
        return part
    }

    private func forget(_ forgotten: [KafkaFetchPartition]) {
        for part in forgotten { part.isForgotten = true }
        PartitionWatch.cancel(forgotten.compactMap(\.watch))
    }

    // MARK: Dirty partitions

    /// Moves the partition to the end of the read order, for fairness.
    func moveToEndOfReadOrder(_ part: KafkaFetchPartition) {
        lastReadOrder += 1
        part.readOrder = lastReadOrder
    }

    /// Marks the partition to be read by the waiting fetch, or else by the next one.
    func markDirty(_ part: KafkaFetchPartition) {
        guard !part.isDirty, !part.isForgotten else { return }
        part.isDirty = true
        dirtyPartitions.append(part)
        onWake?()
    }

    var hasDirtyPartitions: Bool { !dirtyPartitions.isEmpty }
    var isEmpty: Bool { cachedPartitions.isEmpty }

    /// Removes and returns the dirty partitions, in read order.
    func takeDirtyPartitions() -> [KafkaFetchPartition] {
        let taken = dirtyPartitions.filter { !$0.isForgotten }.sorted {
            $0.readOrder < $1.readOrder
        }
        for part in dirtyPartitions { part.isDirty = false }
        dirtyPartitions = []
        return taken
    }

    /// Marks the partition as dirty once it has changed from `outcome`.
    func watch(
        _ part: KafkaFetchPartition, at replica: Replica, isLeader: Bool,
        after outcome: FetchOutcome
    ) {
        if !isLeader { watchedAtFollowers.append(part) }
        part.watch?.cancel()
        part.watch = PartitionWatch(
            of: replica, from: part.position.offset, after: outcome, on: eventLoop
        ) { [weak self, weak part] in
            guard let self, let part else { return }
            part.watch = nil
            self.markDirty(part)
        }
    }

    func invalidateAll() { invalidate(allPartitions) }

    func invalidateFollowers() {
        guard !watchedAtFollowers.isEmpty else { return }
        defer { watchedAtFollowers = [] }
        invalidate(watchedAtFollowers)
    }

    /// Cancels the watches of these partitions and marks them as dirty, although no change was reported.
    func invalidate(_ partitions: [KafkaFetchPartition]) {
        PartitionWatch.cancel(partitions.compactMap(\.watch))
        for part in partitions where part.watch != nil {
            part.watch = nil
            markDirty(part)
        }
    }

    /// Calls `onWake` at `time` or earlier; timers are never cancelled, because that searches all of the loop's tasks.
    func wake(at time: NIODeadline) {
        if let scheduledWakeup, scheduledWakeup <= time { return }
        scheduledWakeup = time
        eventLoop.scheduleTask(deadline: time) { [weak self] in
            guard let self, self.scheduledWakeup == time else { return }
            self.scheduledWakeup = nil
            self.onWake?()
        }
    }

    // MARK: Memory

    /// X1: charges the session to its pool; if that is full, the client is still served, but only with full fetches.
    private func reserveMemory() {
        let held = reservedBytes ?? 0
        let bytes =
            cachedPartitions.count * Self.bytesPerPartition + cachedPartitions.capacity
            * Self.bytesPerSlot
        let fits = bytes <= held || memory.reserve(bytes - held, in: .fetchSessions)
        memory.release(fits ? max(0, held - bytes) : held, to: .fetchSessions)
        reservedBytes = fits ? bytes : nil
    }

    func endRequest() {
        if reservedBytes == nil { clear() }
    }

    private func clear() {
        forget(Array(cachedPartitions.values))
        cachedPartitions = [:]
        dirtyPartitions = []
        watchedAtFollowers = []
        id = 0
        memory.release(reservedBytes ?? 0, to: .fetchSessions)
        reservedBytes = 0
    }

    func close() {
        onWake = nil
        clear()
    }
}
