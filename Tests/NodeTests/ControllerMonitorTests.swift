import AdminProtos
import Essentials
import Testing

@testable import Node
@testable import NodeCore

@Suite("Whether a controller may be stopped")
struct ControllerMonitorTests {
    /// - Parameter silences: how long ago each voter was caught up, in milliseconds; the leader is the first.
    private func safety(_ silences: [Int64], stopping controller: NodeID) -> HealthStatus {
        var quorum = WireDescribeQuorumResponse()
        quorum.voters = silences.enumerated().map { index, silence in
            var voter = WireQuorumReplica()
            voter.id = Int32(101 + index)
            voter.lastFetchTimestamp = 1_000_000
            voter.lastCaughtUpTimestamp = 1_000_000 - silence
            return voter
        }
        return ControllerMonitor.safeToStopStatus(
            of: controller, in: quorum, fetchTimeout: .seconds(2))
    }

    @Test func aMajorityOfLiveVotersHasToRemain() {
        #expect(safety([0, 10, 10], stopping: 101) == .healthy)
        #expect(safety([0, 10, 10], stopping: 103) == .healthy)
        #expect(safety([0, 10, 60_000], stopping: 102) != .healthy)
        #expect(safety([0, 10, 60_000], stopping: 103) == .healthy)
        #expect(safety([0], stopping: 101) != .healthy)
    }

    @Test func anObserverMayAlwaysStop() {
        #expect(safety([0, 60_000], stopping: 107) == .healthy)
    }
}
