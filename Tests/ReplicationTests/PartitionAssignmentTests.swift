import Essentials
import Replication
import Testing

@Suite struct PartitionAssignmentTests {
    private func isRequiredAtStartup(
        isr: [NodeID], eligible: [NodeID] = [], leader: NodeID?
    ) -> Bool {
        PartitionAssignment(
            replicas: [1, 2, 3], isr: isr, eligibleLeaderReplicas: eligible, leader: leader,
            leaderEpoch: 4, partitionEpoch: 9
        ).isRequiredAtStartup(on: 1)
    }

    @Test("A broker that starts waits for its log where it may be elected, and nowhere else")
    func isRequiredAtStartup() {
        #expect(!isRequiredAtStartup(isr: [2, 3], leader: 2))
        #expect(!isRequiredAtStartup(isr: [2], eligible: [3], leader: 2))
        #expect(isRequiredAtStartup(isr: [2], eligible: [1], leader: 2))
        #expect(isRequiredAtStartup(isr: [], eligible: [1], leader: nil))
        #expect(isRequiredAtStartup(isr: [1], leader: 1))
        // An unclean election may choose it.
        #expect(isRequiredAtStartup(isr: [], eligible: [3], leader: nil))
        #expect(isRequiredAtStartup(isr: [], leader: nil))
    }
}
