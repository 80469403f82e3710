import Coordination
import Essentials
import NIOCore
import ShareGroups
import Records

/// A coordinator of the share group "q", with one partition whose reads complete immediately.
struct TestShareGroup {
    static let partition = TopicPartition(topic: TopicID(high: 0, low: 1), partition: 0)

    private(set) var coordinator: ShareGroupCoordinator
    private let quota: StateQuota?
    private(set) var time = CoordinatorTime(now: .zero, wallClock: 1_000_000)
    /// The partition's records and end offset.
    var records: [Record] = []
    private var end: Offset = 0
    private(set) var log: [StoredRecord] = []
    private(set) var deadLetters: [DeadLetter] = []
    var takesDeadLetters = true
    /// The maximum number of records per read.
    var readSize = 1_000
    var servesReads = true
    /// The metadata level allows pages.
    var usesPages: Bool
    var maxUnfinished = Int.max
    private(set) var readCount = 0
    private var reads: [ShareGroupRead] = []
    private var pendingDeadLetters: [DeadLetter] = []
    private var responses: [UInt64: AcquireResponse] = [:]
    private var calls: UInt64 = 0

    init(
        usesPages: Bool = true, quota: StateQuota? = nil,
        _ configure: (inout ShareGroupSettings) -> Void = { _ in }
    ) throws {
        self.quota = quota
        coordinator = ShareGroupCoordinator(quota: quota)
        self.usesPages = usesPages
        _ = try step { coordinator, _ in try coordinator.configure("q", configure) }
    }

    var state: SharePartition? { coordinator.groups["q"]?.partitions[Self.partition] }

    var blockages: [ShareGroupBlockage] { coordinator.blockages(of: "q", at: time).map(\.1) }

    /// The bytes of keys and values that `body` writes.
    mutating func bytesWritten(_ body: (inout TestShareGroup) throws -> Void) rethrows -> Int {
        let start = log.count
        try body(&self)
        return log[start...].reduce(0) { $0 + $1.key.count + ($1.value?.count ?? 0) }
    }

    mutating func append(key: String? = nil, after delay: Duration? = nil) {
        let header = delay.map {
            RecordHeader(
                name: "deliver-after",
                value: ByteBuffer(string: "\(time.wallClock + $0.milliseconds)"))
        }
        records.append(
            Record(
                offset: end, timestamp: 0, key: key.map(ByteBuffer.init(string:)),
                value: ByteBuffer(string: "\(end)"),
                headers: header.map { [$0] } ?? []))
        end += 1
    }

    mutating func append(_ count: Int) { for _ in 0..<count { append() } }

    /// Steps the coordinator and executes all resulting effects.
    @discardableResult
    mutating func step<Result>(
        _ body: (inout ShareGroupCoordinator, CoordinatorTime) throws -> Result
    ) rethrows
        -> Result
    {
        let result = try body(&coordinator, time)
        while true {
            coordinator.setLimits(
                usesPages: usesPages, hasCapacity: coordinator.unfinishedCount < maxUnfinished)
            let output = coordinator.finishStep(at: time)
            log += coordinator.takeRecords().joined()
            for (call, response) in output.responses {
                responses[call.number] = try? response.get()
            }
            reads += output.reads
            pendingDeadLetters += output.deadLetters
            if takesDeadLetters, let letter = pendingDeadLetters.popLast() {
                deadLetters.append(letter)
                coordinator.completeDeadLetter(letter, isWritten: true)
            } else if servesReads,
                let index = reads.firstIndex(where: { $0.kind != .ahead || $0.offset != end })
            {
                let read = reads.remove(at: index)
                readCount += 1
                coordinator.completeRead(outcome(of: read), of: read, at: time)
            } else {
                return result
            }
        }
    }

    private func outcome(of read: ShareGroupRead) -> ShareGroupRead.Outcome {
        let start = records.first?.offset ?? end
        guard read.kind != .bounds, read.offset >= start else {
            return .bounds(start: start, end: end)
        }
        // Without gaps in the offsets, the position needs no search.
        let guess = Int(read.offset - start)
        let isDense = guess < records.count && records[guess].offset == read.offset
        let rest = records[(isDense ? guess : 0)...].drop { $0.offset < read.offset }
        return .records(
            Array(rest.prefix(readSize)), end: rest.dropFirst(readSize).first?.offset ?? end)
    }

    /// Fails the pending reads and dead letters.
    mutating func fail(_ reason: String) {
        let (failed, letters) = (reads, pendingDeadLetters)
        (reads, pendingDeadLetters) = ([], [])
        step { coordinator, time in
            for read in failed {
                coordinator.completeRead(.failed(reason: reason), of: read, at: time)
            }
            for letter in letters {
                coordinator.recordDeadLetterFailure(letter, reason: reason, at: time)
                coordinator.completeDeadLetter(letter, isWritten: false)
            }
        }
    }

    /// Sends an acquire request that may be parked.
    mutating func sendAcquire(
        _ worker: String, upTo count: Int = 1, wait: Duration = .seconds(3_600)
    )
        -> UInt64
    {
        calls += 1
        var request = AcquireRequest(consumer: worker, partitions: [Self.partition])
        (request.maxRecords, request.maxWait) = (count, wait)
        step { [calls] in $0.acquire(request, in: "q", PendingRequestID(calls), at: $1) }
        return calls
    }

    func deliveredRecords(_ call: UInt64) -> [AcquireResponse.Delivery]? {
        responses[call]?.deliveries
    }

    /// Acquires the records available now, and returns their offsets.
    mutating func acquire(_ worker: String, upTo count: Int = 1) -> [Int64] {
        let call = sendAcquire(worker, upTo: count)
        step { coordinator, _ in coordinator.cancel(PendingRequestID(call), in: "q") }
        return deliveredRecords(call)?.map(\.record.offset.rawValue) ?? []
    }

    /// - Returns: whether the acknowledgement succeeded.
    @discardableResult
    mutating func acknowledge(
        _ acknowledgeType: AcknowledgeType, of offset: Int64, by worker: String
    ) throws
        -> Bool
    {
        let offsets = Offset(offset)..<Offset(offset + 1)
        return try step {
            try $0.acknowledge(
                [(Self.partition, offsets, acknowledgeType)], by: worker, in: "q", at: $1)
        } == [nil]
    }

    mutating func wait(_ duration: Duration) {
        let end = time.now + duration
        while time.now < end {
            let next = max(time.now, min(end, coordinator.nextDeadline ?? end))
            time = CoordinatorTime(
                now: next, wallClock: time.wallClock + (next - time.now).milliseconds)
            step { $0.tick(at: $1) }
        }
    }

    /// - Parameter prefix: how many records of the log the old coordinator has committed, if not all.
    mutating func takeOver(prefix: Int = .max, compacts: Bool = true) throws {
        coordinator.close()
        (coordinator, reads, pendingDeadLetters) = (ShareGroupCoordinator(quota: quota), [], [])
        log = Array(log.prefix(prefix))
        if compacts {
            // Compact: keep the latest value of each key, and no tombstones.
            var seen: Set<[UInt8]> = []
            log = log.reversed().filter { seen.insert($0.key).inserted && $0.value != nil }
                .reversed()
        }
        for record in log { try coordinator.replay(record) }
        step { $0.finishLoading(at: $1) }
    }

    /// Replaces the log, for the next `takeOver`.
    mutating func store(_ records: [StoredRecord]) { log = records }
}
