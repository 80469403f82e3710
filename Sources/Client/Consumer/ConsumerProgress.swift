import DequeModule
import Essentials
import NIOCore

/// A position in a partition: the next offset, and the leader epoch of the preceding record.
struct ReadPosition: Hashable, Sendable {
    var offset: Offset
    var epoch: LeaderEpoch?
}

/// Tracks the fetched, delivered and processed records of each partition.
///
/// Partitions are served round-robin. Each is keyed by its fetcher id, which changes on a seek or a reassignment, so
/// that the results of earlier work are ignored.
struct ConsumerProgress: Sendable {
    /// The API through which the application reads.
    enum Reader: Hashable, Sendable {
        /// A `for await` loop, with a unique id.
        case loop(Int)
        /// `Consumer.poll`.
        case calls
        /// `Consumer.forEach`, which reports its own progress.
        case handlers
    }

    struct Taken: Sendable {
        var number: Int
        var records: ConsumedRecords
    }

    private struct Partition: Sendable {
        let name: TopicPartition
        var waiting: Deque<ConsumedRecords> = []
        /// The size of `waiting`, plus the records that handlers have taken but not finished.
        var bytes = 0
        /// The position of the next record to deliver; `nil` until the start is known.
        var given: ReadPosition?
        /// The lowest offset consumed since the partition was assigned; `nil` until the start is known.
        var start: Offset?
        /// The reader has processed all records before this position.
        var finished: ReadPosition?
        /// The position that the application has committed explicitly.
        var declared: ReadPosition?
        var highWatermark: Offset?
        /// The number of batches, or for handlers records, that are being processed.
        var underWay = 0
        /// Whether delivery has stopped.
        var isLeaving = false
        var hasTurn = false

        /// The later of `finished` and `markedProcessed`.
        var done: ReadPosition? {
            guard let declared, let finished, declared.offset > finished.offset else {
                return finished
            }
            return declared
        }
    }

    /// Whether records count as processed only at the reader's next request, as in a group.
    let awaitsReader: Bool
    private let prefetchBytes: Int
    private let bufferBytes: Int

    private var partitions: [Int: Partition] = [:]
    private var numbers: [TopicPartition: Int] = [:]
    /// The paused partitions, which may not have a fetcher yet.
    private var paused: Set<TopicPartition> = []
    private var turns: Deque<Int> = []
    private var bytes = 0
    /// The records that were delivered to `currentReader` and may still be in progress.
    private var atHand: [Taken] = []
    private var holder: Reader?
    private var waitingForRoom: Set<Int> = []
    /// Whether the event loop needs to be notified.
    private var hasNews = false

    init(_ configuration: ConsumerConfiguration, awaitsReader: Bool) {
        self.awaitsReader = awaitsReader
        prefetchBytes = configuration.prefetchBytes
        bufferBytes = configuration.bufferBytes
    }

    // MARK: Partitions

    /// Adds a partition, replacing its previous state.
    mutating func add(_ number: Int, _ name: TopicPartition) {
        var partition = Partition(name: name)
        if let old = numbers[name] {
            partition.start = partitions[old]?.start
            remove(old)
        }
        numbers[name] = number
        partitions[number] = partition
    }

    /// Sets the partition's start position.
    mutating func started(_ number: Int, at position: ReadPosition) {
        partitions[number]?.given = position
        partitions[number]?.finished = position
        noteStart(number, position.offset)
    }

    /// Rewinds to `offset` after the log was truncated below the consumer's position.
    mutating func wentBack(_ number: Int, to offset: Offset) {
        partitions[number]?.declared = nil
        noteStart(number, offset)
    }

    private mutating func noteStart(_ number: Int, _ offset: Offset) {
        let start = min(partitions[number]?.start ?? offset, offset)
        partitions[number]?.start = start
    }

    /// Returns the lowest offset consumed since the partition was assigned.
    func start(of name: TopicPartition) -> Offset? {
        numbers[name].flatMap { partitions[$0]?.start }
    }

    /// Stops delivering a partition, while records in progress can still be finished.
    mutating func leave(_ name: TopicPartition) {
        guard let number = numbers[name], let partition = partitions[number] else { return }
        let dropped = partition.waiting.reduce(0) { $0 + $1.byteCount }
        partitions[number]?.isLeaving = true
        partitions[number]?.waiting = []
        free(dropped, of: number)
    }

    /// Removes a partition and ignores the outcome of its records in progress.
    mutating func remove(_ name: TopicPartition) {
        if let number = numbers.removeValue(forKey: name) { remove(number) }
        paused.remove(name)
    }

    private mutating func remove(_ number: Int) {
        guard let partition = partitions[number] else { return }
        free(partition.bytes, of: number)
        waitingForRoom.remove(number)
        if partition.underWay == 0 {
            partitions[number] = nil
        } else {
            // Keep the entry until processing ends, so that the partition counts as busy.
            partitions[number]?.isLeaving = true
            partitions[number]?.waiting = []
        }
    }

    /// The partitions with records that are being processed.
    var busyPartitions: Set<TopicPartition> {
        Set(partitions.values.lazy.filter { $0.underWay > 0 }.map(\.name))
    }

    var isBusy: Bool { partitions.values.contains { $0.underWay > 0 } }

    mutating func setPaused(_ isPaused: Bool, _ name: TopicPartition) {
        if isPaused {
            paused.insert(name)
        } else if paused.remove(name) != nil, let number = numbers[name] {
            if waitingForRoom.contains(number) { hasNews = true }
            giveTurn(number)
        }
    }

    func position(of name: TopicPartition) -> Offset? {
        numbers[name].flatMap { partitions[$0]?.given?.offset }
    }

    func lag(of name: TopicPartition) -> Int64? {
        guard let number = numbers[name], let partition = partitions[number],
            let given = partition.given, let end = partition.highWatermark
        else { return nil }
        // Clamp both offsets, because they come from the caller or a broker.
        return max(0, max(end, 0) - max(given.offset, 0))
    }

    var names: [TopicPartition] { numbers.keys.sorted() }

    /// Returns the processed positions of `names`, or of all partitions.
    func finished(of names: [TopicPartition]? = nil) -> [GroupOffset] {
        offsets(of: names ?? self.names) { $0.done }
    }

    /// Returns the delivered positions of those partitions in `names` that have delivered records.
    func given(of names: [TopicPartition]) -> [GroupOffset] {
        offsets(of: names) { partition in
            guard let start = partition.start, let given = partition.given, given.offset > start
            else { return nil }
            return given
        }
    }

    private func offsets(
        of names: [TopicPartition], at position: (Partition) -> ReadPosition?
    ) -> [GroupOffset] {
        names.compactMap { name in
            guard let partition = numbers[name].flatMap({ partitions[$0] }),
                let position = position(partition)
            else { return nil }
            return GroupOffset(
                topic: name.topic, partition: name.partition, offset: position.offset.rawValue,
                leaderEpoch: position.epoch?.rawValue)
        }
    }

    // MARK: Fetchers

    mutating func add(_ records: ConsumedRecords, of number: Int) {
        guard partitions[number]?.isLeaving == false else { return }
        partitions[number]?.waiting.append(records)
        partitions[number]?.bytes += records.byteCount
        bytes += records.byteCount
        giveTurn(number)
    }

    mutating func noteHighWatermark(_ offset: Offset, of number: Int) {
        partitions[number]?.highWatermark = offset
    }

    /// Returns whether a fetcher may fetch, and otherwise registers it for `takeWaitingFetchers`.
    mutating func hasRoom(_ number: Int) -> Bool {
        guard let partition = partitions[number] else { return false }
        let hasRoom =
            partition.bytes < prefetchBytes && (partition.bytes == 0 || bytes < bufferBytes)
            && !paused.contains(partition.name)
        if !hasRoom { waitingForRoom.insert(number) }
        return hasRoom
    }

    /// Removes and returns the fetchers that were waiting for buffer space.
    mutating func takeThoseWithRoom() -> [Int] {
        let numbers = waitingForRoom.sorted()
        waitingForRoom = []
        return numbers
    }

    private mutating func free(_ count: Int, of number: Int) {
        let count = min(count, partitions[number]?.bytes ?? 0)
        partitions[number]?.bytes -= count
        bytes -= count
        if count > 0, !waitingForRoom.isEmpty { hasNews = true }
    }

    /// Returns and clears `hasChanges`.
    mutating func takeNews() -> Bool {
        let hadNews = hasNews
        hasNews = false
        return hadNews
    }

    // MARK: Reader

    /// Marks the outstanding records as processed, because `reader` is requesting more.
    ///
    /// Records that an earlier loop left unfinished are requeued instead.
    mutating func settle(for reader: Reader) {
        if holder == reader || holder == .calls { finishAtHand() } else { giveBackAtHand() }
        holder = reader
    }

    /// Requeues the outstanding records of a reader that has ended.
    mutating func abandon(_ reader: Reader) {
        if holder == reader { giveBackAtHand() }
    }

    mutating func finishAtHand() {
        let taken = atHand
        atHand = []
        for taken in taken { finish(taken.number, at: taken.records.end, count: 1) }
    }

    private mutating func giveBackAtHand() {
        let taken = atHand
        atHand = []
        for taken in taken.reversed() {
            finish(taken.number, at: nil, count: 1)
            if taken.records.startOffset < taken.records.nextOffset {
                giveBack(taken.records, of: taken.number)
            }
        }
    }

    /// Marks records as processed up to an explicit commit, which may be inside a batch or a requeued one.
    mutating func finish(upTo offset: GroupOffset) {
        guard let number = numbers[offset.topicPartition], let done = partitions[number]?.done,
            done.offset.rawValue < offset.offset
        else { return }
        partitions[number]?.declared = ReadPosition(
            offset: Offset(offset.offset), epoch: offset.leaderEpoch.map { LeaderEpoch($0) })
        for index in atHand.indices where atHand[index].number == number {
            atHand[index].records = atHand[index].records.from(Offset(offset.offset))
        }
    }

    /// Takes the next records of the next ready partition.
    mutating func take(for reader: Reader) -> Taken? {
        while let number = turns.popFirst() {
            partitions[number]?.hasTurn = false
            guard isReadable(number), let records = partitions[number]?.waiting.popFirst()
            else { continue }
            giveTurn(number)
            let taken = Taken(number: number, records: records)
            guard reader != .handlers else { return taken }
            free(records.byteCount, of: number)
            partitions[number]?.given = records.end
            if awaitsReader {
                partitions[number]?.underWay += 1
                atHand.append(taken)
            } else {
                partitions[number]?.finished = records.end
            }
            return taken
        }
        return nil
    }

    /// Requeues records that were taken for a reader that has been cancelled.
    mutating func undo(_ taken: Taken, for reader: Reader) {
        if reader != .handlers, awaitsReader {
            atHand.removeLast()
            finish(taken.number, at: nil, count: 1)
        }
        giveBack(taken.records, of: taken.number, isCounted: reader == .handlers)
    }

    /// Requeues the part of the last delivery from `offset` on.
    mutating func cutLast(_ taken: Taken, at offset: Offset) {
        if let last = atHand.indices.last { atHand[last].records = taken.records.upTo(offset) }
        giveBack(taken.records.from(offset), of: taken.number)
    }

    /// Puts records back at the front of their partition's queue.
    ///
    /// - Parameter isCounted: Whether their size is still included in the partition's `bytes`.
    mutating func giveBack(_ records: ConsumedRecords, of number: Int, isCounted: Bool = false) {
        guard partitions[number]?.isLeaving == false else {
            if isCounted { free(records.byteCount, of: number) }
            return
        }
        partitions[number]?.waiting.prepend(records)
        partitions[number]?.given = records.beginning
        if !isCounted {
            partitions[number]?.bytes += records.byteCount
            bytes += records.byteCount
        }
        giveTurn(number)
    }

    func isGiven(_ number: Int) -> Bool { partitions[number]?.isLeaving == false }

    mutating func begin(_ number: Int) { partitions[number]?.underWay += 1 }

    /// Ends the processing of `count` batches or records.
    ///
    /// - Parameters:
    ///   - position: The partition's new processed position, if it has changed.
    ///   - bytes: The size of the batches that handlers have released.
    mutating func finish(_ number: Int, at position: ReadPosition?, count: Int, bytes: Int = 0) {
        guard let partition = partitions[number] else { return }
        let underWay = partition.underWay - count
        partitions[number]?.underWay = underWay
        if let position {
            partitions[number]?.finished = position
            if holder == .handlers { partitions[number]?.given = position }
        }
        free(bytes, of: number)
        guard underWay == 0, partition.isLeaving else { return }
        hasNews = true
        if numbers[partition.name] != number { partitions[number] = nil }
    }

    // MARK: Ready queue

    private mutating func giveTurn(_ number: Int) {
        guard partitions[number]?.hasTurn == false, isReadable(number) else { return }
        partitions[number]?.hasTurn = true
        turns.append(number)
    }

    /// Whether any records can be delivered.
    var hasRecords: Bool { turns.contains { isReadable($0) } }

    private func isReadable(_ number: Int) -> Bool {
        guard let partition = partitions[number] else { return false }
        return !partition.isLeaving && !partition.waiting.isEmpty
            && !paused.contains(partition.name)
    }
}
