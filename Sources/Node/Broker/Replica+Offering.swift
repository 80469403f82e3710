import Controller
import Essentials
import Metadata
import Replication
import Storage

/// While nobody leads, the controller chooses the best log among the eligible replicas that have come back from a crash,
/// or among all where the topic lets one lead that may lack committed records. Each tells where its own log ends.
extension Replica {
    /// How often the controller is told: another one may have become active, which has not heard it yet.
    private static let offerInterval = Duration.seconds(1)

    var offersToLead: Bool {
        guard log != nil, let assignment, assignment.leader == nil else { return false }
        return settings.allowsUncleanElection
            || (assignment.unprovenReplicas.contains(environment.nodeID) && !isAheadOfMetadata)
    }

    func offerToLead(now: MonotonicTime) {
        guard offersToLead, now >= nextOffer, let log else { return }
        nextOffer = now + Self.offerInterval
        environment.reports.report(
            id, .online,
            logEnd: LogEnd(epoch: log.epoch(before: log.logEndOffset), offset: log.logEndOffset))
    }
}
