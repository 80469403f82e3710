import Millrace

/// Why a partition has no leader, and what a person can do about it.
struct LeaderlessPartition {
    let topic: String
    let partition: PartitionDescription

    /// `nil` for a partition that has a leader.
    init?(_ partition: PartitionDescription, of topic: String) {
        guard partition.leader == nil else { return nil }
        self.partition = partition
        self.topic = topic
    }

    var explanation: String {
        let eligible = partition.eligibleLeaderReplicas.map { "\($0)" }
        let remedy =
            "let a replica lead that lacks some: `millrace config alter --topic \(topic) --set"
            + " unclean.leader.election.enable=true`, or delete the topic"
        guard !eligible.isEmpty else {
            return
                "Partition \(partition.partition) has no leader: no replica is left that holds all committed"
                + " records, as after a crash or with a replaced disk. To go on, \(remedy)."
        }
        let brokers =
            (eligible.count == 1 ? "broker " : "brokers ") + eligible.joined(separator: ", ")
        return
            "Partition \(partition.partition) has no leader: only \(brokers) may hold all committed records."
            + (eligible.count == 1
                ? " Start it, and bring its disk back if that failed."
                : " Start them, and bring their disks back if those failed. One is enough, but after a crash it"
                    + " first waits for another (eligible.leader.wait.ms).")
            + " If that can't be done, \(remedy)."
    }
}
