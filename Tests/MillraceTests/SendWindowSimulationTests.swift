import Essentials
import Foundation
import NIOCore
import Records
import SimulationSupport
import Storage
import Testing

@testable internal import Millrace

/// Simulates one partition's send window with leader failures, lost responses, rejected batches and delayed requests.
@Suite struct SendWindowSimulationTests {
    @Test func everyBatchIsWrittenOnceAndInOrderDespiteFaults() throws {
        for seed in Seeds.chosen(usually: 100) {
            var world = try ProducerWorld(seed: seed)
            let violation = world.run()
            #expect(violation == nil, "seed \(seed)")
            if violation != nil { break }
        }
    }
}

/// The simulated producer, network and partition; time is in milliseconds.
private struct ProducerWorld {
    /// A request in flight to a leader.
    struct Request {
        var connection: Int
        var leader: Int
        var number: Int
        var batches: [Int]
        var headers: [RecordBatchHeader]
        var arrivesAt: Int
    }

    /// A response that is sent once the log is committed up to `position`.
    struct Reply {
        var connection: Int
        var request: Int
        var response: InFlightBatches<Int>.Response
        var position = 0
    }

    struct Outcome {
        var offset: Int64?
        var isUnknown: Bool
    }

    private static let batchCount = 120
    private var random: SeededGenerator
    private var now = 0
    private let template: RecordBatchHeader

    // The partition.
    private var leader = 0
    private var log: [(batch: Int, header: RecordBatchHeader)] = []
    private var committed = 0
    private var producers = ProducerStates()
    private var violation: String?

    // The network.
    private var connection = 0
    private var lastArrival = 0
    private var requests: [Request] = []
    private var replies: [Reply] = []

    // The producer.
    private var window = InFlightBatches<Int>()
    private var calls: Set<Int> = []
    private var mustPause = false
    private var pausedUntil = 0
    private var nextBatch = 0
    private var outcomes: [Int: Outcome] = [:]

    init(seed: UInt64) throws {
        random = SeededGenerator(seed: seed)
        var builder = RecordBatchBuilder()
        builder.appendBytes(key: nil, value: nil, headers: [], timestamp: 0)
        template = try RecordBatchHeader(builder.finish(baseOffset: 0, leaderEpoch: .none), at: 0)
    }

    private var time: NIODeadline { .testStart + .milliseconds(Int64(now)) }

    private mutating func happens(onceIn count: Int) -> Bool {
        Int.random(in: 0..<count, using: &random) == 0
    }

    private static func isTooLarge(_ batch: Int) -> Bool { batch % 17 == 5 }

    /// Runs until every batch has completed; returns the violation, if any.
    mutating func run() -> String? {
        while outcomes.count < Self.batchCount, violation == nil {
            now += 1
            guard now < 1_000_000 else { return "batches are left, and nothing happens" }
            if nextBatch < Self.batchCount { fail() }
            deliverRequests()
            if !happens(onceIn: 3) { committed = log.count }
            deliverReplies()
            send()
        }
        return violation ?? validate()
    }

    private func validate() -> String? {
        let batches = log.map(\.batch)
        guard batches == Array(Set(batches)).sorted() else {
            return "not once each and in order: \(batches)"
        }
        let offsets = Dictionary(
            uniqueKeysWithValues: log.map { ($0.batch, $0.header.baseOffset.rawValue) })
        for (batch, outcome) in outcomes {
            if let offset = outcome.offset {
                guard let found = offsets[batch], offset < 0 || offset == found else {
                    return "\(batch) is not at \(offset)"
                }
            } else if !outcome.isUnknown, offsets[batch] != nil {
                return "\(batch) is in the log, and was said not to be"
            }
        }
        return nil
    }

    // MARK: Faults

    private mutating func fail() {
        if happens(onceIn: 60) {
            loseConnection()
            for call in calls.sorted() {
                _ = window.handleResponse(call, .retriable(isOutcomeUnknown: true), now: time)
                mustPause = true
            }
            calls = []
        }
        if happens(onceIn: 100) {
            // The next leader has all committed batches, and possibly more.
            log.removeLast(Int.random(in: 0...(log.count - committed), using: &random))
            committed = min(committed, log.count)
            producers = ProducerStates()
            for (_, header) in log { producers.apply(header) }
            leader += 1
            loseConnection()
            window.abandonRequests()
            calls = []
        }
        if happens(onceIn: 80) {
            window.fail(createdUpTo: time - .milliseconds(30), .closed)
        }
        if happens(onceIn: 10), window.isEmpty, requests.isEmpty {
            // The producer is idle until its state expires.
            now += 1_001
            committed = log.count
            producers = ProducerStates()
        }
    }

    /// Drops the connection; some requests still arrive, possibly much later.
    private mutating func loseConnection() {
        let arriving = Int.random(in: 0...requests.count, using: &random)
        requests.removeLast(requests.count - arriving)
        let delay = happens(onceIn: 2) ? Int.random(in: 0...600, using: &random) : 0
        for index in requests.indices { requests[index].arrivesAt += delay }
        replies = []
        connection += 1
        lastArrival = now
    }

    // MARK: The leader

    private mutating func deliverRequests() {
        let due = requests.filter { $0.arrivesAt <= now }
        requests.removeAll { $0.arrivesAt <= now }
        for request in due where request.leader == leader {
            var reply = Reply(
                connection: request.connection, request: request.number, response: .outOfSequence)
            if request.batches.contains(where: Self.isTooLarge) {
                reply.response = .failed(.tooLarge, mayBeBatchSpecific: true)
            } else if happens(onceIn: 40) {
                reply.response = .retriable(isOutcomeUnknown: false)
            } else {
                append(request, &reply)
            }
            replies.append(reply)
        }
    }

    private mutating func append(_ request: Request, _ reply: inout Reply) {
        do throws(ProducerError) {
            let start = log.last?.header.nextOffset ?? 0
            let admission = try producers.admit(request.headers, logEnd: start)
            reply.response = .appended((admission.firstOffset ?? start).rawValue)
            for (index, batch) in request.batches.enumerated() {
                var header = request.headers[index]
                if index < admission.duplicates {
                    recordDuplicate(batch, header, &reply)
                } else {
                    header.baseOffset = log.last?.header.nextOffset ?? 0
                    producers.apply(header)
                    log.append((batch, header))
                    reply.position = log.count
                }
            }
        } catch {
            reply.response = .outOfSequence
        }
    }

    /// Records that the leader treated the batch as a duplicate.
    private mutating func recordDuplicate(
        _ batch: Int, _ header: RecordBatchHeader, _ reply: inout Reply
    ) {
        let position = log.lastIndex {
            $0.header.producerEpoch == header.producerEpoch
                && $0.header.baseSequence == header.baseSequence
        }
        guard let position, log[position].batch == batch else {
            violation = "\(batch) was taken for another one"
            return
        }
        reply.position = max(reply.position, position + 1)
    }

    // MARK: The producer

    private mutating func deliverReplies() {
        let due = replies.filter { $0.position <= committed }
        replies.removeAll { $0.position <= committed }
        for reply in due.shuffled(using: &random) where reply.connection == connection {
            guard calls.remove(reply.request) != nil else { continue }
            if window.handleResponse(reply.request, reply.response, now: time) { mustPause = true }
        }
    }

    private mutating func send() {
        if mustPause, calls.isEmpty {
            mustPause = false
            pausedUntil = now + 10
        }
        for (entry, result) in window.takeCompleted() {
            outcomes[entry.batch] = Outcome(
                offset: try? result.get(), isUnknown: entry.isOutcomeUnknown)
        }
        addBatches()
        guard now >= pausedUntil else { return }
        while let (number, positions) = window.next() {
            calls.insert(number)
            lastArrival = max(lastArrival, now + Int.random(in: 1...3, using: &random))
            let entries = window.entries[positions]
            let headers = entries.map { entry in
                var header = template
                header.recordCount = Int32(entry.recordCount)
                header.lastOffsetDelta = header.recordCount - 1
                header.producerID = 7
                header.producerEpoch = entry.sequence?.epoch ?? -1
                header.baseSequence = entry.sequence?.sequence ?? -1
                return header
            }
            requests.append(
                Request(
                    connection: connection, leader: leader, number: number,
                    batches: entries.map(\.batch), headers: headers, arrivesAt: lastArrival))
        }
    }

    private mutating func addBatches() {
        let count =
            switch window.capacity {
            case .anyBatch: Int.random(in: 0...5, using: &random)
            case .fullBatches(let count): Int.random(in: 0...count, using: &random)
            case .blocked: 0
            }
        let last = min(nextBatch + count, Self.batchCount)
        while nextBatch < last {
            let recordCount = Int.random(in: 1...4, using: &random)
            let entry = InFlightBatches.Entry(
                nextBatch, recordCount: recordCount, byteCount: 100, createdAt: time)
            window.append([entry], isIdempotent: true)
            nextBatch += 1
        }
    }
}
