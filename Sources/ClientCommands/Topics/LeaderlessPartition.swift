import Millrace

/// Explains why a partition has no leader, and how to recover it.
struct LeaderlessPartition {
    let topic: String
    let partition: PartitionDescription

    /// Returns `nil` if the partition has a leader.
    init?(_ partition: PartitionDescription, of topic: String) {
        guard partition.leader == nil else { return nil }
        self.partition = partition
        self.topic = topic
    }

    var explanation: String {
        let eligible = partition.eligibleLeaderReplicas.map { "\($0)" }
        let remedy =
            "accept data loss with an unclean leader election (`millrace config alter --topic \(topic) --set"
            + " unclean.leader.election.enable=true`), or delete the topic"
        guard !eligible.isEmpty else {
            return
                "Partition \(partition.partition) has no leader: no remaining replica has all committed"
                + " records, for example after a crash or a disk replacement. To recover, \(remedy)."
        }
        let brokers =
            (eligible.count == 1 ? "broker " : "brokers ") + eligible.joined(separator: ", ")
        return
            "Partition \(partition.partition) has no leader: only \(brokers) may have all committed records."
            + (eligible.count == 1
                ? " Start it, and restore its disk if that failed."
                : " Start them, and restore any failed disks. One broker is enough, but after a crash it"
                    + " first waits for another (eligible.leader.wait.ms).")
            + " If that is not possible, \(remedy)."
    }
}
