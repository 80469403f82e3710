import Essentials
import Metadata

extension ClusterChangeBuilder {
    /// The limit on events or topics named in one message.
    private static let maxNamed = 3

    /// - Parameter name: returns a topic's name.
    func change(naming name: (TopicID) -> String) -> ClusterChange? {
        guard let kind else { return nil }
        var clauses = events.prefix(Self.maxNamed).map(\.text)
        if events.count > Self.maxNamed {
            clauses.append("and \(events.count - Self.maxNamed) more")
        }
        if !created.isEmpty {
            clauses.append(
                "\(Self.topics(created, name)) created with \(counted(newPartitions, "partition"))")
        }
        if !deleted.isEmpty { clauses.append("\(Self.topics(deleted, name)) deleted") }
        var topics = Set(created + deleted)
        for (effect, affected) in partitions.sorted(by: { $0.key < $1.key }) {
            clauses.append(clause(for: effect, affected, name))
            topics.formUnion(affected.ids.map(\.topic))
        }
        let text = clauses.joined(separator: "; ")
        let affectedBrokers = (partitions[.offline] ?? partitions[.outOfSync])?.brokers ?? []
        return ClusterChange(
            offset: offset, timestamp: timestamp, kind: kind,
            message: text.prefix(1).uppercased() + text.dropFirst(),
            topic: events.first?.topic ?? (topics.count == 1 ? topics.first.map(name) : nil),
            node: events.first?.node ?? (affectedBrokers.count == 1 ? affectedBrokers.first : nil),
            isProblem: isProblem)
    }

    private func clause(
        for effect: Effect, _ affected: Partitions, _ name: (TopicID) -> String
    ) -> String {
        let subject = Self.subject(affected.ids, name)
        let isOne = affected.ids.count == 1
        let (isOrAre, hasOrHave) = isOne ? ("is", "has") : ("are", "have")
        let brokers = Self.names("broker", affected.brokers)
        switch effect {
        case .added: return "\(subject) \(isOne ? "was" : "were") added"
        case .offline:
            return
                "\(subject) \(isOrAre) offline on \(brokers) because of a failed disk or corrupt records"
        case .reassignmentStarted: return "reassignment of \(subject) started"
        case .reassignmentEnded: return "reassignment of \(subject) ended"
        case .pinned: return "\(subject) \(isOrAre) pinned to the current replicas"
        case .unpinned: return "\(subject) \(isOrAre) no longer pinned"
        case .unclean:
            return
                "\(subject) \(isOrAre) led by \(brokers) after an unclean election, and committed records may be lost"
        case .leaderless: return "\(subject) \(hasOrHave) no leader"
        case .elected:
            // An event in the same message already gives the reason.
            let reason =
                events.isEmpty && affected.reasons.count == 1 ? affected.reasons.first : nil
            return (isOne ? "\(subject) is now led by \(brokers)" : "\(subject) got new leaders")
                + (reason.flatMap(Self.clause).map { ", \($0)" } ?? "")
        case .outOfSync: return "\(subject) \(isOrAre) not in sync on \(brokers)"
        case .inSync: return "\(subject) \(hasOrHave) all replicas in sync again"
        }
    }

    private static func clause(for reason: ElectionReason) -> String? {
        switch reason {
        case .brokerFenced: "because a broker was fenced"
        case .brokerStopped: "because a broker is shutting down"
        case .brokerRestarted: "because a broker restarted"
        case .brokerReturned: "because a broker is back"
        case .replicaOnline: "because a replica is back online"
        case .preferred: "because the preferred replica is in sync"
        case .requested: "at an operator's request"
        case .restored: "after the metadata was restored"
        case .leaderUnreachable: "because the other brokers cannot reach the former leader"
        // Another clause of the message covers these.
        case .replicaOffline, .reassigned, .unclean: nil
        }
    }

    /// Such as "partition orders-3", "4 partitions of orders" and "12 partitions".
    private static func subject(_ ids: Set<TopicPartition>, _ name: (TopicID) -> String) -> String {
        guard let first = ids.first, ids.allSatisfy({ $0.topic == first.topic }) else {
            return counted(ids.count, "partition")
        }
        return ids.count == 1
            ? "partition \(name(first.topic))-\(first.partition)"
            : "\(ids.count) partitions of \(name(first.topic))"
    }

    /// Such as "topic orders was" and "5 topics (a, b, c ...) were".
    private static func topics(_ ids: [TopicID], _ name: (TopicID) -> String) -> String {
        let names = ids.prefix(maxNamed).map(name).sorted().joined(separator: ", ")
        return ids.count == 1
            ? "topic \(names) was"
            : "\(ids.count) topics (\(names)\(ids.count > maxNamed ? " ..." : "")) were"
    }

    /// Such as "broker 1" and "brokers 1, 2".
    static func names(_ role: String, _ ids: Set<NodeID>) -> String {
        let shown = ids.sorted().prefix(9).map { "\($0)" }.joined(separator: ", ")
        return "\(role)\(ids.count == 1 ? "" : "s") \(shown)\(ids.count > 9 ? " ..." : "")"
    }
}
