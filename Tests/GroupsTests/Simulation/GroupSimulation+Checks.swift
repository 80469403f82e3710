import Essentials
import Groups

/// Checks of invariants that span clients.
extension GroupSimulation {
    /// G1: no other client may still be consuming a partition that this client starts to consume.
    func checkOwner(_ client: SimulatedClient, of partition: TopicPartition) {
        for other in clients where other !== client && other.group == client.group {
            // A member that revokes immediately has agreed that others need not wait for it.
            if other.reads(partition), !other.releasesAtOnce, !client.releasesAtOnce {
                checker.fail("G1: \(client.member) and \(other.member) have \(partition)")
            }
            if let instance = client.instance, other.instance == instance, other.isRunning,
                !other.mayBeRemoved, other.epoch > 0, other.isLeaseValid
            {
                checker.fail("G7: \(client.member) and \(other.member) are \(instance)")
            }
        }
    }

    /// G4: a commit must fail for a partition that another member already owned when it was sent.
    func checkCommit(
        of client: SimulatedClient, _ partition: TopicPartition, sentAt: MonotonicTime
    ) {
        for other in clients
        where other !== client && other.group == client.group && !other.releasesAtOnce {
            if other.reads(partition), let since = other.holdings[partition]?.since, since < sentAt
            {
                checker.fail(
                    "G4: \(client.member) commits for \(partition), which \(other.member) owns")
            }
        }
    }

    /// G4: a non-member can commit only while the group is empty.
    func checkOutsider(_ group: String, sentAt: MonotonicTime) {
        for client in clients where client.group == group {
            if let owned = client.holdings.first(where: {
                client.reads($0.key) && $0.value.since < sentAt
            }) {
                checker.fail("G4: a non-member commits while \(client.member) owns \(owned.key)")
            }
        }
    }

    // MARK: Convergence

    /// Checks whether all groups are stable and have consumed everything.
    func checkConvergence() {
        convergenceProblem = findConvergenceProblem() ?? ""
        isConverged = convergenceProblem.isEmpty
    }

    private func findConvergenceProblem() -> String? {
        guard case .coordinating(let coordination) = brokers[leader].role else {
            return "there is no coordinator"
        }
        for group in Set(clients.map(\.group)).sorted() {
            let members = clients.filter { $0.group == group }
            if let waiting = members.first(where: { !isSettled($0, among: members) }) {
                return "client \(waiting.number) is not a member"
            }
            let state = coordination.groups.describe(group)?.summary.state
            guard state == .stable else { return "\(group) is \(state.map { "\($0)" } ?? "gone")" }
            for topic in topics[topics.count - 1].topics.values.sorted(by: { $0.name < $1.name }) {
                let readers = members.filter { $0.epoch > 0 && $0.subscribes(to: topic.name) }
                guard !readers.isEmpty else { continue }
                for number in 0..<topic.partitionCount {
                    let partition = TopicPartition(topic: topic.id, partition: Int32(number))
                    if let problem = findConvergenceProblem(partition, group, readers, coordination)
                    {
                        return problem
                    }
                }
            }
        }
        return nil
    }

    private func isSettled(_ client: SimulatedClient, among members: [SimulatedClient]) -> Bool {
        guard client.isRunning, client.leavesBy == nil else { return false }
        guard client.epoch == 0 else { return !client.mayBeRemoved }
        // Of two processes with one instance id, one has to wait.
        return members.contains {
            $0 !== client && $0.instance == client.instance && $0.instance != nil && $0.epoch > 0
        }
    }

    private func findConvergenceProblem(
        _ partition: TopicPartition, _ group: String, _ readers: [SimulatedClient],
        _ coordination: Coordination
    ) -> String? {
        let owners = clients.filter { $0.group == group && $0.reads(partition) }
        guard owners.count == 1, let owner = owners.first,
            readers.contains(where: { $0 === owner })
        else { return "G2: \(owners.map(\.member)) of \(group) have \(partition)" }
        let end = highWatermarks[partition] ?? 0
        let done = checker.done(GroupChecker.Key(group: group, partition: partition))
        let committed = coordination.groups.offsets(of: group).first { $0.partition == partition }
        guard done >= end, committed?.offset.rawValue ?? 0 == end else {
            return
                "G9: \(group) has read \(partition) up to \(done) and committed "
                + "\(committed.map { "\($0.offset)" } ?? "-") of \(end)"
        }
        return nil
    }
}
