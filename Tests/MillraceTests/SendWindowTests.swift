import Essentials
import NIOCore
import Testing

@testable internal import Millrace

@Suite struct SendWindowTests {
    @Test func fiveBatchesAreInFlightOnceTheFirstIsAcknowledged() {
        let window = TestWindow()
        window.append(0..<1)
        #expect(window.send() == [0])
        #expect(window.room == .blocked)
        window.answer(0, .appended(0))
        #expect(window.over() == [0])
        #expect(window.room == .anyBatch)

        for batch in 1..<4 {
            window.append(batch..<(batch + 1))
            #expect(window.send() == [batch])
        }
        #expect(window.room == .fullBatches(2))
        #expect(window.numbers == [.init(0, 10), .init(0, 20), .init(0, 30)])
    }

    @Test func waitingBatchesAreSentTogether() {
        let window = TestWindow(flowing: 1)
        window.append(2..<4)
        #expect(window.send() == [2, 3])
        #expect(window.numbers == [.init(0, 10), .init(0, 20), .init(0, 30)])
        window.answer(2, .appended(70))
        window.answer(1, .appended(10))
        #expect(window.offsets() == [10, 70, 80])
    }

    @Test func afterFiveBatchesTheNextOnesWaitForAllResponses() {
        let window = TestWindow(flowing: 3)
        window.append(4..<6)
        #expect(window.send() == [4, 5])
        for batch in 1..<4 { window.answer(batch, .appended(Int64(batch) * 10)) }
        #expect(window.over() == [1, 2, 3])
        #expect(window.room == .blocked)
        window.answer(4, .appended(40))
        #expect(window.over() == [4, 5])
        #expect(window.room == .anyBatch)
    }

    @Test func aBatchWithAnUnknownOutcomeIsRetriedAlone() {
        let window = TestWindow(flowing: 1)
        window.append(2..<4)
        #expect(window.send() == [2, 3])
        window.giveUp()
        #expect(window.send() == [1])
        window.answer(1, .appended(10))
        #expect([window.send(), window.send()] == [[2], [3]])
    }

    @Test func resultsAreReportedInBatchOrder() {
        let window = TestWindow(flowing: 3)
        window.answer(2, .appended(20))
        #expect(window.over() == [])
        #expect(window.room == .fullBatches(2))
        window.answer(1, .appended(10))
        #expect(window.over() == [1, 2])
    }

    @Test func afterALostResponseTheOldestBatchIsRetriedAloneWithItsSequence() {
        let window = TestWindow(flowing: 3)
        #expect(window.answer(1, .retriable(isOutcomeUnknown: true)))
        #expect(window.send() == [])
        // These are rejected only because the first is missing, so no backoff is needed.
        #expect(!window.answer(2, .outOfSequence))
        #expect(!window.answer(3, .outOfSequence))
        #expect(window.send() == [1])
        #expect(window.send() == [])
        #expect(window.numbers == [.init(0, 10), .init(0, 20), .init(0, 30)])
        window.answer(1, .appended(10))
        // They are certainly not in the log.
        #expect(window.send() == [2, 3])
    }

    @Test func aPermanentlyRejectedBatchPassesItsSequenceToTheNext() {
        let window = TestWindow(flowing: 3)
        window.answer(1, .failed(.tooLarge, mayBeBatchSpecific: true))
        window.answer(2, .outOfSequence)
        window.answer(3, .outOfSequence)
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
            #expect(window.answer(2, .outOfSequence, after: time))
        }
        #expect(window.send() == [2])
        #expect(window.numbers == [.init(1, 0)])
    }

    @Test func aBatchThatMayHaveBeenCompactedAwayIsNotWrittenAgain() {
        let window = TestWindow(flowing: 2)
        window.giveUp()
        for time in [TimeAmount.zero, .seconds(1)] {
            #expect(window.send() == [1])
            window.answer(1, .outOfSequence, after: time)
        }
        #expect(window.over() == [1, 2])
        #expect(window.send() == [])
    }

    @Test func afterAnIdleTimeTheFirstBatchGoesAlone() {
        let window = TestWindow(flowing: 1)
        window.answer(1, .appended(10))
        #expect(window.over() == [1])
        window.append(2..<4, after: .seconds(2))
        #expect(window.send() == [2])
        #expect(window.send() == [])
    }

    @Test func aProducerWhoseStateExpiredBumpsItsEpochAtOnce() {
        let window = TestWindow(flowing: 1)
        window.answer(1, .outOfSequence)
        #expect(window.send() == [1])
        #expect(window.answer(1, .outOfSequence))
        #expect(window.send() == [1])
        #expect(window.numbers == [.init(1, 0)])
    }

    @Test func nothingFollowsABatchThatCouldBeOvertaken() {
        let window = TestWindow(flowing: 1)
        window.append(2..<3, byteCount: 2 << 20)
        window.append(3..<4)
        #expect(window.send() == [2])
        #expect(window.send() == [])
        window.answer(2, .appended(20))
        #expect(window.send() == [3])
    }

    @Test func withoutIdempotenceOnlyOneRequestIsInFlight() {
        let window = TestWindow()
        window.append(0..<3, isNumbered: false)
        #expect(window.send() == [0, 1, 2])
        #expect(window.room == .blocked)
        // One batch is too large, so each is retried alone to find it.
        window.answer(0, .failed(.tooLarge, mayBeBatchSpecific: true))
        #expect(window.send() == [0])
        #expect(window.send() == [])
        window.answer(0, .appended(0))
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
    private var window = SendWindow<Int>()
    /// The last request of each batch.
    private var requests: [Int: Int] = [:]

    init() {}

    /// Creates a window with batch 0 acknowledged and the batches from 1 on in flight.
    init(flowing count: Int) {
        append(0..<1)
        _ = send()
        answer(0, .appended(0))
        _ = over()
        for batch in 1...count {
            append(batch..<(batch + 1))
            _ = send()
        }
    }

    var room: RecordAccumulator.SendCapacity { window.capacity }
    var numbers: [EpochSequence?] { window.entries.map(\.sequence) }

    func append(
        _ batches: Range<Int>, after time: TimeAmount = .zero, isNumbered: Bool = true,
        byteCount: Int = 100
    ) {
        let entries = batches.map {
            SendWindow.Entry(
                $0, recordCount: 10, byteCount: byteCount, createdAt: .testStart + time)
        }
        window.append(entries, isIdempotent: isNumbered)
    }

    /// The batches of the next request.
    func send() -> [Int] {
        guard let (request, places) = window.next() else { return [] }
        let batches = places.map { window.entries[$0].batch }
        for batch in batches { requests[batch] = request }
        return batches
    }

    @discardableResult
    func answer(
        _ batch: Int, _ answer: SendWindow<Int>.Response, after time: TimeAmount = .zero
    ) -> Bool {
        window.handleResponse(requests[batch] ?? 0, answer, now: .testStart + time)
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
