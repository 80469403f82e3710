import Essentials
import Replication
import Testing

/// P25: records are sent on credit.
@Suite struct FollowerCursorTests {
    /// Leads in epoch 5, which starts at offset 10.
    private let leader = LeaderHarness(logEnd: 10, highWatermark: 8).leader

    private func fetch(at position: Offset) -> FollowerFetch {
        FollowerFetch(
            follower: 2, brokerEpoch: 200, leaderEpoch: 5, position: position,
            lastFetchedEpoch: position > 10 ? 5 : 4, durableEnd: position, highWatermark: 0)
    }

    /// Sends 2,000 bytes up to each offset, and returns whether the fetch stayed open each time.
    private func send(_ ends: Offset..., with cursor: inout FollowerCursor) -> [Bool] {
        ends.map { cursor.sentRecords(upTo: $0, bytes: 2_000, by: leader) }
    }

    @Test(arguments: [0, -1, Int.min])
    func aFetchWithoutCreditGetsOneResponse(credit: Int) {
        var cursor = FollowerCursor(fetch(at: 10), credit: credit)
        #expect(send(11, with: &cursor) == [false])
    }

    @Test func theResponseThatExhaustsTheCreditEndsTheFetch() {
        var cursor = FollowerCursor(fetch(at: 10), credit: 5_000)
        #expect(send(11, 12, 13, with: &cursor) == [true, true, false])
    }

    @Test func aReportReturnsCreditAndDoesNotRewindTheCursor() {
        var cursor = FollowerCursor(fetch(at: 10), credit: 5_000)
        #expect(send(11, 12, with: &cursor) == [true, true])
        cursor.reported(fetch(at: 10))
        #expect(cursor.next.position == 12 && cursor.next.lastFetchedEpoch == 5)
        cursor.reported(fetch(at: 11))
        cursor.reported(fetch(at: 11))
        #expect(cursor.next.position == 12 && cursor.next.highWatermark == 8)
        #expect(send(13, 14, with: &cursor) == [true, false])
    }

    @Test func recordsOfEarlierEpochsEndTheFetch() {
        var cursor = FollowerCursor(fetch(at: 3), credit: 5_000)
        #expect(send(10, with: &cursor) == [false])
    }

    @Test func aThrottledReplicaGetsOneResponse() {
        let leader = LeaderHarness(isr: [1, 3], logEnd: 10, adding: [2]).leader
        var cursor = FollowerCursor(fetch(at: 10), credit: 5_000)
        let staysOpen = cursor.sentRecords(upTo: 11, bytes: 100, by: leader)
        #expect(!staysOpen)
    }

    @Test func theResponsesInFlightAreBoundedWhateverTheCredit() {
        var cursor = FollowerCursor(fetch(at: 10), credit: .max)
        var count: Int64 = 1
        while cursor.sentRecords(upTo: Offset(10 + count), bytes: 1, by: leader) { count += 1 }
        #expect(count == Int64(FollowerCursor.maxCredit / FollowerCursor.minCost))
    }
}
