import Essentials
import Replication

/// Reassignments under faults.
extension PartitionSimulation {
    func reassign() throws {
        guard !isHealed else { return }
        schedule(.reassign, in: randomDelay(20_000...600_000))
        let before = controller.assignment
        let target = Array(ids.shuffled(using: &generator).prefix(replicationFactor))
        if brokenRule == .reassignmentDoesNotWait {
            try controller.replaceAtOnce(by: target)
        } else {
            try controller.reassign(to: chance(25) ? [] : target)
        }
        guard controller.assignment != before else { return }
        if brokenRule == .logGoesTooEarly {
            for id in before.replicas where !target.contains(id) {
                if let replica = replicas[id], replica.isUp { deleteLog(of: id, replica) }
            }
        }
        announceMetadata()
    }

    /// Whether a copying follower must wait, as if the throttle were exhausted.
    ///
    /// P22: an in-sync replica is never throttled.
    func isThrottled(_ follower: NodeID, by leader: PartitionLeader) -> Bool {
        let isCopying =
            brokenRule == .throttlesSlowMembers
            ? leader.assignment.addingReplicas.contains(follower) : leader.isCopying(follower)
        guard isCopying, chance(70) else { return false }
        let known = controller.assignment
        if known.leaderEpoch == leader.leaderEpoch, known.isr.contains(follower) {
            report("\(follower) is in sync, and throttled")
        }
        return true
    }

    /// Deletes the log after the broker has learned that its replica was removed.
    func deleteLog(of id: NodeID, _ replica: Replica) {
        var replica = replica
        if replica.log.end > 0 { reassignments += 1 }
        replica.log.truncate(to: 0)
        replica.corruption = nil
        replica.role = .none
        replica.pending = []
        replica.isIncomplete = false
        replica.highWatermark = 0
        replica.checkpoint = 0
        replicas[id] = replica
    }
}
