import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// A leader that was chosen by comparing logs, and the bounds on what it may lack.
package struct LeaderChoice: Equatable, Sendable {
    package var leader: NodeID
    /// Its log end, beyond which committed records are lost; `nil` if it was not reported.
    package var logEnd: LogEnd?
    /// The candidates that did not report a log end; only they may hold more committed records.
    package var unreported: [NodeID]
    /// Whether it was chosen before enough candidates reported, after a timeout or at an operator's request.
    package var isOverdue = false
}

/// The log ends that replicas of leaderless partitions have reported, for electing the best log.
///
/// This is soft state: replicas repeat their reports, so a new active controller receives them too.
struct UncleanRecovery: Sendable {
    /// The candidates of an election, and how long it waits for them.
    struct Candidates {
        var candidates: [NodeID]
        /// How many of them must report their log end.
        var requiredReports: Int
        /// How long to wait, counted from when the first candidate is live.
        var timeout: Duration
    }

    /// How long a live replica has to report its log end, and how long an unclean election waits for others.
    static let reportTimeout = Duration.seconds(5)
    /// How long an election waits for an ELR member whose broker is starting.
    static let startupTimeout = Duration.seconds(60)

    private struct Candidacy {
        /// Since when each of the live candidates has been seen live.
        var liveSince: [NodeID: MonotonicTime] = [:]
        var ends: [NodeID: (broker: BrokerEpoch, end: LogEnd)] = [:]
    }

    private var candidacies: [TopicPartition: Candidacy] = [:]

    mutating func record(
        _ end: LogEnd, of broker: NodeID, epoch: BrokerEpoch, for id: TopicPartition
    ) {
        candidacies[id, default: Candidacy()].ends[broker] = (epoch, end)
    }

    /// Forgets all other partitions.
    mutating func keepOnly(_ partitions: Set<TopicPartition>) {
        candidacies = candidacies.filter { partitions.contains($0.key) }
    }

    /// Returns the replica to elect; `nil` while the election must wait.
    ///
    /// - Parameter live: the candidates that could lead, with their broker epochs.
    mutating func winner(
        of id: TopicPartition, in electionCandidates: Candidates, live: [NodeID: BrokerEpoch],
        now: MonotonicTime
    ) -> LeaderChoice? {
        var liveSince: [NodeID: MonotonicTime] = [:]
        for broker in live.keys { liveSince[broker] = candidacies[id]?.liveSince[broker] ?? now }
        candidacies[id, default: Candidacy()].liveSince = liveSince
        guard let since = liveSince.values.min() else { return nil }
        var ends: [NodeID: LogEnd] = [:]
        for (broker, report) in candidacies[id]?.ends ?? [:] where live[broker] == report.broker {
            ends[broker] = report.end
        }
        // C9: an unproven replica leads only with the best of enough logs, or after the timeout.
        if ends.count >= electionCandidates.requiredReports {
            return Self.best(of: electionCandidates.candidates, live: Set(live.keys), ends: ends)
        }
        // A candidate that has just returned gets time to report, however long the others have waited.
        let isReportPending = liveSince.contains {
            ends[$0.key] == nil && now - $0.value < Self.reportTimeout
        }
        guard now - since >= electionCandidates.timeout, !isReportPending else { return nil }
        var choice = Self.best(of: electionCandidates.candidates, live: Set(live.keys), ends: ends)
        choice?.isOverdue = true
        return choice
    }

    /// Chooses the best log among the live replicas.
    ///
    /// A replica that has not reported its log end wins only if none has.
    static func best(
        of replicas: [NodeID], live: Set<NodeID>, ends: [NodeID: LogEnd]
    ) -> LeaderChoice? {
        // A log that retention has emptied has no epoch. All below its end was committed, and a shorter log lacks that.
        let committed = ends.filter { live.contains($0.key) && $0.value.epoch == .none }
            .map(\.value.offset).max()
        var winner: (id: NodeID, end: LogEnd)?
        for replica in replicas where live.contains(replica) {
            guard let end = ends[replica], end.offset >= committed ?? 0 else { continue }
            // Ties go to the first in the list.
            if winner.map({ end > $0.end }) ?? true { winner = (replica, end) }
        }
        guard let leader = winner?.id ?? replicas.first(where: live.contains) else { return nil }
        return LeaderChoice(
            leader: leader, logEnd: winner?.end, unreported: replicas.filter { ends[$0] == nil })
    }
}

extension ControllerState {
    var eligibleLeaderWait: Duration {
        image.settings(of: .clusterDefault, node: options.node).eligibleLeaderWait
    }

    /// Elects the best log for each partition that has no replica known to hold all committed records.
    ///
    /// The candidates are the unproven ELR members if one is live, and otherwise all replicas. Call it periodically.
    package mutating func electByLogComparison(now: MonotonicTime) -> ControllerResult<Void> {
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.maySplit = true
        builder.reason = .brokerReturned
        var waiting: Set<TopicPartition> = []
        // After a crash of all brokers there are very many partitions, and few topics.
        var allowsUnclean: [TopicID: Bool] = [:]
        for id in image.leaderlessOrWithELR {
            guard let state = image.partition(id), state.leader == nil else { continue }
            let isAllowed =
                allowsUnclean[id.topic]
                ?? image.settings(
                    of: .topic(image.topics[id.topic]?.name ?? ""), node: options.node
                ).allowsUncleanElection
            allowsUnclean[id.topic] = isAllowed
            if isAllowed || !state.unprovenReplicas.isEmpty { waiting.insert(id) }
        }
        uncleanRecovery.keepOnly(waiting)
        guard !waiting.isEmpty else { return builder.result(()) }
        let wait = eligibleLeaderWait
        for id in waiting.sorted() {
            guard let state = image.partition(id) else { continue }
            let electionCandidates = electionCandidates(
                for: id, state, allowsUnclean: allowsUnclean[id.topic] == true, wait: wait, now: now
            )
            let winner = uncleanRecovery.winner(
                of: id, in: electionCandidates,
                live: live(electionCandidates.candidates, in: state), now: now)
            if let winner { builder.reconcile(id) { $0.choice = winner } }
        }
        return builder.result(())
    }

    private func electionCandidates(
        for id: TopicPartition, _ state: PartitionState, allowsUnclean: Bool, wait: Duration,
        now: MonotonicTime
    ) -> UncleanRecovery.Candidates {
        let eligible = state.eligibleLeaderReplicas
        let liveEligible = live(eligible, in: state)
        let isEligibleOneStarting = eligible.contains { replica in
            liveEligible[replica] == nil && hasValidSession(replica, at: now)
                && !state.offlineReplicas.contains(replica)
        }
        let startupWait = isEligibleOneStarting ? UncleanRecovery.startupTimeout : .zero
        // A replica that is being added has only a partial log, and the others would truncate to it if it led.
        let replicas = state.originalReplicas
        // C10: replicas outside the ELR are candidates only where the topic allows unclean elections.
        if allowsUnclean, liveEligible.isEmpty {
            return .init(
                candidates: replicas, requiredReports: replicas.count,
                timeout: max(UncleanRecovery.reportTimeout, startupWait))
        }
        // P1: fewer than min ISR replicas may have lost records, so any min ISR of them include a complete log. Min ISR
        // was at least 2 when they became eligible, though it may have been lowered since.
        let minISR = image.minInSyncReplicas(
            topic: image.topics[id.topic]?.name ?? "", replicas: replicas.count)
        return .init(
            candidates: eligible, requiredReports: min(max(2, minISR), eligible.count),
            timeout: max(wait, startupWait))
    }

    /// Returns the replicas that could lead, with their broker epochs.
    private func live(_ replicas: [NodeID], in state: PartitionState) -> [NodeID: BrokerEpoch] {
        var live: [NodeID: BrokerEpoch] = [:]
        for replica in replicas where !state.offlineReplicas.contains(replica) {
            guard let broker = image.brokers[replica], broker.isActive else { continue }
            live[replica] = broker.epoch
        }
        return live
    }
}
