import Essentials
import NIOCore
import Testing

@testable import BrokerServices

/// Which replica a broker fetches from on a client's behalf.
@Suite struct RelayedRouteTests {
    private static let start = NIODeadline.uptimeNanoseconds(1_000_000_000_000)

    @Test func failedReplicaFallsBackToTheLeaderWithBackoff() {
        var route = RelayedRoute(prefersNearby: true)
        var now = Self.start
        #expect(route.next(now: now) == .leader(selectsReplica: true))
        var pauses: [Int64] = []
        for _ in 0..<8 {
            route.recordPreferredReplica(2, now: now)
            #expect(route.next(now: now) == .replica(2))
            let failedAt = now
            route.replicaFailed(now: now)
            while route.next(now: now) == .leader(selectsReplica: false) {
                now = now + .milliseconds(500)
            }
            #expect(route.next(now: now) == .leader(selectsReplica: true))
            pauses.append((now - failedAt).nanoseconds / 1_000_000_000)
        }
        #expect(pauses == [1, 2, 4, 8, 16, 32, 60, 60])
        // The backoff is reset after a replica has served for a while.
        route.recordPreferredReplica(2, now: now)
        now = now + .minutes(3)
        route.replicaFailed(now: now)
        #expect(route.next(now: now + .seconds(1)) == .leader(selectsReplica: true))
    }

    @Test func replicaIsReselectedPeriodically() {
        for replica in [nil, 2] as [NodeID?] {
            var route = RelayedRoute(prefersNearby: true)
            route.recordPreferredReplica(replica, now: Self.start)
            let step =
                replica.map { RelayedRoute.Step.replica($0) } ?? .leader(selectsReplica: false)
            #expect(route.next(now: Self.start + .minutes(4)) == step)
            #expect(route.next(now: Self.start + .minutes(5)) == .leader(selectsReplica: true))
        }
    }

    @Test func clientsWithoutAPreferenceUseTheLeader() {
        #expect(
            RelayedRoute(prefersNearby: false).next(now: Self.start)
                == .leader(selectsReplica: false))
    }
}
