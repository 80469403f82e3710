import BrokerServices
import Essentials
import KafkaWire
import NIOCore
import Port
import Replicas

/// The partitions that one connection reads.
///
/// A client names all of them in each request, or begins a session (KIP-227), after which it names those that have
/// changed and hears only of those with news. In both cases a partition in which nothing happens costs nothing: its
/// replica tells when that is over.
///
/// A session ends with its connection. Clients do not go on with one on another connection, and begin a new one if
/// they are told that theirs is unknown.
///
/// `@unchecked Sendable`: lives on the connection's event loop and is used only there.
final class KafkaFetchSession: @unchecked Sendable {
    /// What a request is to be answered with.
    enum Scope {
        /// All these partitions.
        case all([KafkaFetchPart])
        /// Those of the session where something has changed.
        case changes
    }

    /// What a partition and its watch take, and a slot of `parts`.
    private static let partBytes = 400
    private static let slotBytes = 64

    private let eventLoop: any EventLoop
    private let memory: MemoryAccount
    /// 0 if the client has none, or is to have none.
    private(set) var id: Int32 = 0
    /// What the next request of the session has to say.
    private var nextEpoch: Int32 = 1
    private var usesTopicIDs = false
    private var isolation = ReadIsolation.uncommitted
    private var parts: [KafkaFetchPart.Key: KafkaFetchPart] = [:]
    /// The partitions that the next fetch reads.
    private var due: [KafkaFetchPart] = []
    /// Those whose replica here follows: it may lose touch with its leader, and not hear of what comes.
    private var watchedAtFollowers: [KafkaFetchPart] = []
    private var lastTurn = 0
    /// The bytes that are taken of the pool `fetchSessions`; `nil` if it is full, and nothing is kept from one request to the next.
    private var heldBytes: Int? = 0
    private var alarm: NIODeadline?

    /// Called when a partition has news, or the time has come that was asked for.
    var onWake: (() -> Void)?
    /// The `PartitionService.accessVersion` by which all partitions were last authorized.
    var accessVersion = 0

    init(on eventLoop: any EventLoop, memory: MemoryAccount) {
        self.eventLoop = eventLoop
        self.memory = memory
    }

    /// Takes in what a request says of the partitions.
    ///
    /// - Throws: if it belongs to a session that is not this one, or not as it is now.
    func begin(_ request: Kafka.Fetch.Request, version: Int16) throws(Failure) -> Scope {
        let isolation = ReadIsolation(kafka: request.isolationLevel)
        if isolation != self.isolation { doubtAll() }
        self.isolation = isolation
        guard request.sessionEpoch > 0 else {
            let all = replaceAll(by: request.topics)
            usesTopicIDs = version >= 13
            nextEpoch = 1
            makeRoom()
            let isWanted = request.sessionEpoch == 0 && version >= 7
            id = isWanted && heldBytes != nil && !all.isEmpty ? .random(in: 1 ... .max) : 0
            return .all(all)
        }
        guard id != 0, request.sessionID == id else {
            throw Failure(
                .fetchSessionIDNotFound,
                "session \(request.sessionID) is not of this connection; begin a new one")
        }
        guard request.sessionEpoch == nextEpoch else {
            throw Failure(
                .invalidFetchSessionEpoch,
                "the session is at request \(nextEpoch), not \(request.sessionEpoch)")
        }
        guard usesTopicIDs == (version >= 13) else {
            throw Failure(
                .fetchSessionTopicIDError, "the session began with topics named in the other way")
        }
        nextEpoch = nextEpoch == .max ? 1 : nextEpoch + 1
        for topic in request.topics {
            for partition in topic.partitions {
                let key = key(topic.topicID, topic.name, partition.partition)
                add(key, partition, known: parts[key])
            }
        }
        for topic in request.forgottenTopics {
            for partition in topic.partitions {
                if let part = parts.removeValue(
                    forKey: key(topic.topicID, topic.name, partition))
                {
                    forget([part])
                }
            }
        }
        makeRoom()
        if parts.isEmpty || heldBytes == nil {
            // The client begins anew, with all partitions.
            id = 0
        }
        return parts.isEmpty ? .all([]) : .changes
    }

    var all: [KafkaFetchPart] { Array(parts.values) }

    /// The only partition, if there is one.
    var only: KafkaFetchPart? { parts.count == 1 ? parts.values.first : nil }

    private func replaceAll(by topics: [Kafka.Fetch.Request.Topic]) -> [KafkaFetchPart] {
        var old = parts
        parts.removeAll(keepingCapacity: true)
        lastTurn = 0
        var all: [KafkaFetchPart] = []
        for topic in topics {
            for partition in topic.partitions {
                let key = key(topic.topicID, topic.name, partition.partition)
                // What is said last of a partition counts.
                if let part = parts[key] {
                    add(key, partition, known: part)
                } else {
                    all.append(add(key, partition, known: old.removeValue(forKey: key)))
                }
            }
        }
        forget(Array(old.values))
        return all
    }

    private func key(_ id: TopicID, _ name: String, _ partition: Int32) -> KafkaFetchPart.Key {
        KafkaFetchPart.Key(topicID: id, topic: name, partition: partition)
    }

    @discardableResult
    private func add(
        _ key: KafkaFetchPart.Key, _ wish: Kafka.Fetch.Request.Topic.Partition,
        known: KafkaFetchPart?
    ) -> KafkaFetchPart {
        let position = KafkaFetchPart.Position(wish)
        let maxBytes = max(1, Int(wish.partitionMaxBytes))
        let part = known ?? KafkaFetchPart(key, position, maxBytes: maxBytes)
        part.maxBytes = maxBytes
        if part.position != position {
            part.position = position
            part.watch?.cancel()
            part.watch = nil
        }
        parts[key] = part
        putLast(part)
        if part.watch == nil { makeDue(part) }
        return part
    }

    private func forget(_ forgotten: [KafkaFetchPart]) {
        for part in forgotten { part.isForgotten = true }
        PartitionWatch.cancel(forgotten.compactMap(\.watch))
    }

    // MARK: News

    /// Gives the partition its turn after all others: it has just had one.
    func putLast(_ part: KafkaFetchPart) {
        lastTurn += 1
        part.turn = lastTurn
    }

    /// The next fetch reads it, or this one if it still waits.
    func makeDue(_ part: KafkaFetchPart) {
        guard !part.isDue, !part.isForgotten else { return }
        part.isDue = true
        due.append(part)
        onWake?()
    }

    var hasDue: Bool { !due.isEmpty }
    var isEmpty: Bool { parts.isEmpty }

    /// Takes out the partitions that have to be read, in their turn.
    func takeDue() -> [KafkaFetchPart] {
        let taken = due.filter { !$0.isForgotten }.sorted { $0.turn < $1.turn }
        for part in due { part.isDue = false }
        due = []
        return taken
    }

    /// Has the partition read again only when there is more than `outcome`.
    func watch(
        _ part: KafkaFetchPart, at replica: Replica, isLeader: Bool, after outcome: FetchOutcome
    ) {
        if !isLeader { watchedAtFollowers.append(part) }
        part.watch?.cancel()
        part.watch = PartitionWatch(
            of: replica, from: part.position.offset, after: outcome, on: eventLoop
        ) { [weak self, weak part] in
            guard let self, let part else { return }
            part.watch = nil
            self.makeDue(part)
        }
    }

    /// Has all partitions read again, though nothing was heard of them.
    func doubtAll() { doubt(all) }

    /// The same for those that are read at a follower.
    func doubtFollowers() {
        guard !watchedAtFollowers.isEmpty else { return }
        defer { watchedAtFollowers = [] }
        doubt(watchedAtFollowers)
    }

    /// The same for these partitions.
    func doubt(_ parts: [KafkaFetchPart]) {
        PartitionWatch.cancel(parts.compactMap(\.watch))
        for part in parts where part.watch != nil {
            part.watch = nil
            makeDue(part)
        }
    }

    /// Has `onWake` called at `time`, or earlier.
    ///
    /// No timer is cancelled, for which an event loop would have to search all of them.
    func wake(at time: NIODeadline) {
        if let alarm, alarm <= time { return }
        alarm = time
        eventLoop.scheduleTask(deadline: time) { [weak self] in
            guard let self, self.alarm == time else { return }
            self.alarm = nil
            self.onWake?()
        }
    }

    // MARK: Room

    /// A client for which there is no memory is served all the same, and has to name all its partitions each time.
    private func makeRoom() {
        let held = heldBytes ?? 0
        let bytes = parts.count * Self.partBytes + parts.capacity * Self.slotBytes
        let fits = bytes <= held || memory.reserve(bytes - held, in: .fetchSessions)
        memory.release(fits ? max(0, held - bytes) : held, to: .fetchSessions)
        heldBytes = fits ? bytes : nil
    }

    /// A request has its answer.
    func endRequest() {
        if heldBytes == nil { clear() }
    }

    private func clear() {
        forget(Array(parts.values))
        parts = [:]
        due = []
        watchedAtFollowers = []
        id = 0
        memory.release(heldBytes ?? 0, to: .fetchSessions)
        heldBytes = 0
    }

    /// The connection is gone.
    func close() {
        onWake = nil
        clear()
    }
}
