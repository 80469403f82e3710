import Essentials
import Replication
import Testing

/// P24, for follower 2 of a leader whose log ends at 100.
@Suite struct PurgeGuardTests {
    private struct Leader {
        var purgeGuard = TombstonePurgeGuard()
        var now = MonotonicTime.zero
        var brokers: [NodeID: BrokerStatus] = [2: BrokerStatus(epoch: 1, isActive: true)]

        var limit: Offset { purgeGuard.limit(brokers: brokers, now: now) }

        /// Whether a fetch is served with the next ten offsets, which contain a purge.
        mutating func serves(
            _ position: Offset, brokerEpoch: BrokerEpoch = 1, highWatermark: Offset = 0
        ) -> Bool {
            let fetch = FollowerFetch(
                follower: 2, brokerEpoch: brokerEpoch, leaderEpoch: 0, position: position,
                lastFetchedEpoch: position == 0 ? .none : 0, durableEnd: position,
                logStartOffset: 0, highWatermark: highWatermark)
            purgeGuard.fetched(fetch, purgeableEnd: 100, now: now)
            return purgeGuard.admit(2, upTo: position + 10) { true }
        }

        mutating func serves(_ positions: [Offset]) -> [Bool] { positions.map { serves($0) } }
    }

    @Test func onlyALogThatWasCopiedFromTheStartPassesAPurge() {
        var leader = Leader()
        #expect(leader.serves([30, 0, 10, 10, 20, 30]) == [false, true, true, true, true, true])
    }

    @Test func aLogThatDiffersFromWhatWasServedRestarts() {
        var (longer, truncated, restarted, corrupt) = (Leader(), Leader(), Leader(), Leader())
        #expect(longer.serves([0, 50]) == [true, false])
        #expect(truncated.serves([0, 10, 20, 5]) == [true, true, true, false])
        _ = restarted.serves([0])
        let afterRestart = restarted.serves(10, brokerEpoch: 2)
        #expect(!afterRestart)
        _ = corrupt.serves(0, highWatermark: -1)
        #expect(corrupt.serves([5]) == [false])
    }

    @Test func aPurgeAboveACopyEndsIt() {
        var leader = Leader()
        _ = leader.serves([0, 10])
        leader.purgeGuard.purged(below: 10)
        #expect(leader.serves([20]) == [true])
        leader.purgeGuard.purged(below: 21)
        #expect(leader.serves([30]) == [false])
    }

    @Test func aSlowCopyPostponesPurgesUntilItIsDone() {
        var leader = Leader()
        #expect(leader.limit == .max)
        for position in stride(from: Int64(0), to: 100, by: 10) {
            #expect(leader.serves([Offset(position)]) == [true])
            leader.now = leader.now + (TombstonePurgeGuard.maxStall - .seconds(1))
            #expect(leader.limit == Offset(position))
        }
        _ = leader.serves([100])
        #expect(leader.limit == .max)
    }

    @Test func aDeadOrStuckFollowerPostponesNothing() {
        var (dead, stuck) = (Leader(), Leader())
        _ = dead.serves([0, 10])
        dead.brokers[2]?.isActive = false
        #expect(dead.limit == .max)
        _ = stuck.serves([0, 10])
        stuck.now = stuck.now + TombstonePurgeGuard.maxStall
        _ = stuck.serves([10])
        #expect(stuck.limit == .max)
    }
}
