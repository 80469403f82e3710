import Essentials
import Replication

/// An oracle for how long the oldest write has waited for a minority of the ISR alone.
struct WriteWatch {
    private var since: MonotonicTime?
    private var partitionEpoch = PartitionEpoch(0)

    /// The leader has asked for another ISR.
    mutating func proposed() { since = nil }

    /// - Returns: how long the leader has not reacted.
    mutating func check(
        isWaiting: Bool, in assignment: PartitionAssignment, now: MonotonicTime
    ) -> Duration {
        guard isWaiting, assignment.partitionEpoch == partitionEpoch, let since else {
            partitionEpoch = assignment.partitionEpoch
            since = isWaiting ? now : nil
            return .zero
        }
        return now - since
    }
}

extension PartitionSimulation {
    /// P23: a write waits for a minority of the ISR alone no longer than it may, if the rest is large enough.
    func checkWrites(of id: NodeID) {
        guard let replica = replicas[id], case .leader(let leader) = replica.role else { return }
        let isr = leader.assignment.isr
        let end = replica.pending.first?.end ?? 0
        let slow = isr.filter { $0 != id && replica.reportedDurableEnds[$0, default: -1] < end }
        let isWaiting =
            end > leader.highWatermark && replica.log.durableEnd >= end && !slow.isEmpty
            && slow.count * 2 < isr.count && isr.count - slow.count >= leader.effectiveMinISR
        var watch = writes[id] ?? WriteWatch()
        let time = watch.check(isWaiting: isWaiting, in: leader.assignment, now: now)
        writes[id] = watch
        // The upper bound when the majority was slow too.
        if time > maxWriteWait * 8 + lagTolerance {
            report("a write at \(id) waits for \(slow) alone, which stay in the ISR")
        }
    }
}
