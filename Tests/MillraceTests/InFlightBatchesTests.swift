import Essentials
import NIOCore
import Testing

@testable internal import Millrace

@Suite struct SendWindowTests {
    @Test func fiveBatchesAreInFlightOnceTheFirstIsAcknowledged() {
        let window = TestWindow()
        window.append(0..<1)
        #expect(window.send() == [0])
        #expect(window.capacity == .blocked)
        window.respond(0, .appended(0))
        #expect(window.over() == [0])
        #expect(window.capacity == .anyBatch)

        for batch in 1..<4 {
            window.append(batch..<(batch + 1))
            #expect(window.send() == [batch])
        }
        #expect(window.capacity == .fullBatches(2))
        #expect(window.numbers == [.init(0, 10), .init(0, 20), .init(0, 30)])
    }

    @Test func waitingBatchesAreSentTogether() {
        let window = TestWindow(flowing: 1)
        window.append(2..<4)
        #expect(window.send() == [2, 3])
        #expect(window.numbers == [.init(0, 10), .init(0, 20), .init(0, 30)])
        window.respond(2, .appended(70))
        window.respond(1, .appended(10))
        #expect(window.offsets() == [10, 70, 80])
    }

    @Test func afterFiveBatchesTheNextOnesWaitForAllResponses() {
        let window = TestWindow(flowing: 3)
        window.append(4..<6)
        #expect(window.send() == [4, 5])
        for batch in 1..<4 { window.respond(batch, .appended(Int64(batch) * 10)) }
        #expect(window.over() == [1, 2, 3])
        #expect(window.capacity == .blocked)
        window.respond(4, .appended(40))
        #expect(window.over() == [4, 5])
        #expect(window.capacity == .anyBatch)
    }

    @Test func aBatchWithAnUnknownOutcomeIsRetriedAlone() {
        let window = TestWindow(flowing: 1)
        window.append(2..<4)
        #expect(window.send() == [2, 3])
        window.giveUp()
        #expect(window.send() == [1])
        window.respond(1, .appended(10))
        #expect([window.send(), window.send()] == [[2], [3]])
    }

    @Test func resultsAreReportedInBatchOrder() {
        let window = TestWindow(flowing: 3)
        window.respond(2, .appended(20))
        #expect(window.over() == [])
        #expect(window.capacity == .fullBatches(2))
        window.respond(1, .appended(10))
        #expect(window.over() == [1, 2])
    }

    @Test func afterALostResponseTheOldestBatchIsRetriedAloneWithItsSequence() {
        let window = TestWindow(flowing: 3)
        #expect(window.respond(1, .retriable(isOutcomeUnknown: true)))
        #expect(window.send() == [])
        // These are rejected only because the first is missing, so no backoff is needed.
        #expect(!window.respond(2, .outOfSequence))
        #expect(!window.respond(3, .outOfSequence))
        #expect(window.send() == [1])
        #expect(window.send() == [])
        #expect(window.numbers == [.init(0, 10), .init(0, 20), .init(0, 30)])
        window.respond(1, .appended(10))
        // They are certainly not in the log.
        #expect(window.send() == [2, 3])
    }

    @Test func aPermanentlyRejectedBatchPassesItsSequenceToTheNext() {
        let window = TestWindow(flowing: 3)
        window.respond(1, .failed(.tooLarge, mayBeBatchSpecific: true))
        window.respond(2, .outOfSequence)
        window.respond(3, .outOfSequence)
        #expect(window.over() == [1])
        #expect(window.send() == [2])
        #expect(window.numbers == [.init(0, 10), nil])
    }

    @Test func aGapIsClosedByANewEpochOnceNothingOldCanArriveAnyMore() {
        let window = TestWindow(flowing: 1)
        window.append(2..<3, after: .seconds(1))
        #expect(window.send() == [2])
        window.giveUp()
        window.expire(after: .zero)
        #expect(window.over() == [1])
        // The first batch may be in the log, and abandoned requests may still arrive.
        for time in [TimeAmount.zero, .milliseconds(500), .milliseconds(1000)] {
            #expect(window.send() == [2])
            #expect(window.numbers == [.init(0, 20)])
            #expect(window.respond(2, .outOfSequence, after: time))
        }
        #expect(window.send() == [2])
        #expect(window.numbers == [.init(1, 0)])
    }

    @Test func aBatchThatMayHaveBeenCompactedAwayIsNotWrittenAgain() {
        let window = TestWindow(flowing: 2)
        window.giveUp()
        for time in [TimeAmount.zero, .seconds(1)] {
            #expect(window.send() == [1])
            window.respond(1, .outOfSequence, after: time)
        }
        #expect(window.over() == [1, 2])
        #expect(window.send() == [])
    }

    @Test func afterIdlingTheFirstBatchIsSentAlone() {
        let window = TestWindow(flowing: 1)
        window.respond(1, .appended(10))
        #expect(window.over() == [1])
        window.append(2..<4, after: .seconds(2))
        #expect(window.send() == [2])
        #expect(window.send() == [])
    }

    @Test func aProducerWhoseStateExpiredBumpsItsEpochAtOnce() {
        let window = TestWindow(flowing: 1)
        window.respond(1, .outOfSequence)
        #expect(window.send() == [1])
        #expect(window.respond(1, .outOfSequence))
        #expect(window.send() == [1])
        #expect(window.numbers == [.init(1, 0)])
    }

    @Test func nothingIsPipelinedBehindABatchThatCouldBeReordered() {
        let window = TestWindow(flowing: 1)
        window.append(2..<3, byteCount: 2 << 20)
        window.append(3..<4)
        #expect(window.send() == [2])
        #expect(window.send() == [])
        window.respond(2, .appended(20))
        #expect(window.send() == [3])
    }

    @Test func withoutIdempotenceOnlyOneRequestIsInFlight() {
        let window = TestWindow()
        window.append(0..<3, isIdempotent: false)
        #expect(window.send() == [0, 1, 2])
        #expect(window.capacity == .blocked)
        // One batch is too large, so each is retried alone to find it.
        window.respond(0, .failed(.tooLarge, mayBeBatchSpecific: true))
        #expect(window.send() == [0])
        #expect(window.send() == [])
        window.respond(0, .appended(0))
        #expect(window.send() == [1])
        #expect(window.numbers == [nil, nil, nil])
    }
}

extension EpochSequence {
    fileprivate init(_ epoch: Int16, _ sequence: Int32) {
        self.init(epoch: epoch, sequence: sequence)
    }
}

extension MillraceError {
    static let tooLarge = MillraceError(.messageTooLarge, "the batch is too large")
}

/// Wraps a window in a class, because `#expect` cannot mutate a value.
///
/// Its batches are integers that stand for ten records each.
private final class TestWindow {
    private var window = InFlightBatches<Int>()
    /// The last request of each batch.
    private var requests: [Int: Int] = [:]

    init() {}

    /// Creates a window with batch 0 acknowledged and the batches from 1 on in flight.
    init(flowing count: Int) {
        append(0..<1)
        _ = send()
        respond(0, .appended(0))
        _ = over()
        for batch in 1...count {
            append(batch..<(batch + 1))
            _ = send()
        }
    }

    var capacity: RecordAccumulator.SendCapacity { window.capacity }
    var numbers: [EpochSequence?] { window.entries.map(\.sequence) }

    func append(
        _ batches: Range<Int>, after time: TimeAmount = .zero, isIdempotent: Bool = true,
        byteCount: Int = 100
    ) {
        let entries = batches.map {
            InFlightBatches.Entry(
                $0, recordCount: 10, byteCount: byteCount, createdAt: .testStart + time)
        }
        window.append(entries, isIdempotent: isIdempotent)
    }

    /// The batches of the next request.
    func send() -> [Int] {
        guard let (request, positions) = window.next() else { return [] }
        let batches = positions.map { window.entries[$0].batch }
        for batch in batches { requests[batch] = request }
        return batches
    }

    @discardableResult
    func respond(
        _ batch: Int, _ response: InFlightBatches<Int>.Response, after time: TimeAmount = .zero
    ) -> Bool {
        window.handleResponse(requests[batch] ?? 0, response, now: .testStart + time)
    }

    func giveUp() { window.abandonRequests() }

    func expire(after time: TimeAmount) {
        window.fail(createdUpTo: .testStart + time, .closed)
    }

    /// Returns the completed batches.
    func over() -> [Int] { window.takeCompleted().map(\.entry.batch) }

    /// Returns the offsets of the batches that completed successfully.
    func offsets() -> [Int64] { window.takeCompleted().compactMap { try? $0.result.get() } }
}
