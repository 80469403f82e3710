import Coordination
import Groups
import Testing

@Suite struct CoordinatingPartitionTests {
    /// The numbers are those of Java: `Math.abs("…".hashCode()) % 50`.
    @Test(arguments: [("", 0), ("a", 47), ("billing", 9), ("Grüße", 1)])
    func theCoordinatorPartitionMatchesKafka(group: String, partition: Int32) {
        #expect(coordinatingPartition(of: group, count: 50) == partition)
    }
}
