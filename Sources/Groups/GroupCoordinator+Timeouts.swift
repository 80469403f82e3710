import Coordination
package import Essentials

/// Session, rebalance and retention deadlines.
extension GroupCoordinator {
    /// When `tick` is due; `nil` without deadlines.
    package var nextDeadline: MonotonicTime? { context.deadlines.next }

    mutating func tick() {
        var groups: Set<String> = []
        while let due = context.deadlines.removeFirst(until: context.now) {
            switch due {
            case .session(let name):
                consumerGroups[name.group]?.sessionExpired(name.member, &context)
                classicGroups[name.group]?.sessionExpired(name.member, &context)
                groups.insert(name.group)
            case .rebalance(let name):
                consumerGroups[name.group]?.rebalanceTimedOut(name.member, &context)
                groups.insert(name.group)
            case .assignment(let group):
                consumerGroups[group]?.handleAssignmentDeadline(&context)
                groups.insert(group)
            case .phase(let group):
                classicGroups[group]?.phaseTimedOut(&context)
                groups.insert(group)
            case .snapshot(let group):
                writeSnapshot(of: group)
            case .retention:
                removeExpired()
            }
        }
        for group in groups.sorted() { finishStep(group) }
    }
}
