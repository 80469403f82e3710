import Access
import Essentials
import HashTreeCollections
import Metadata
import SwiftProtobuf

/// Collects the effects of one metadata batch, or of a run of similar batches, into a `ClusterChange`.
struct ClusterChangeBuilder: Sendable {
    /// A change that gets its own clause.
    struct Event: Sendable {
        var kind: ClusterChange.Kind
        var text: String
        var topic: String?
        var node: NodeID?
        var isProblem = false
    }

    /// A change to partitions, which are counted instead of listed; in the order of the message.
    enum Effect: Hashable, Comparable, Sendable {
        case added
        case offline
        case reassignmentStarted
        case reassignmentEnded
        case pinned
        case unpinned
        case unclean
        case leaderless
        case elected
        case outOfSync
        case inSync
    }

    struct Partitions: Sendable {
        var ids: Set<TopicPartition> = []
        /// The new leaders, or the brokers whose replicas are offline or out of sync.
        var brokers: Set<NodeID> = []
        var reasons: Set<ElectionReason> = []
    }

    private(set) var offset: Offset
    let timestamp: Int64
    private var firstTimestamp: Int64
    private(set) var events: [Event] = []
    private(set) var created: [TopicID] = []
    private(set) var deleted: [TopicID] = []
    /// The partition count of the created topics.
    private(set) var newPartitions = 0
    private(set) var partitions: [Effect: Partitions] = [:]

    /// Batches further apart than this are never merged.
    private static let maxGapMilliseconds: Int64 = 5_000

    init(offset: Offset, timestamp: Int64) {
        self.offset = offset
        self.timestamp = timestamp
        firstTimestamp = timestamp
    }

    /// `nil` if there is nothing to report.
    var kind: ClusterChange.Kind? {
        if !created.isEmpty || !deleted.isEmpty || partitions[.added] != nil { return .topic }
        if let event = events.first { return event.kind }
        return partitions[.offline] != nil ? .disk : partitions.isEmpty ? nil : .partition
    }

    var isProblem: Bool {
        // If replicas left the ISR with their broker, the broker's event decides whether that is a problem.
        let effects: [Effect] =
            [.offline, .unclean, .leaderless] + (events.isEmpty ? [.outOfSync] : [])
        return events.contains(where: \.isProblem) || effects.contains { partitions[$0] != nil }
    }

    /// Merges the preceding batch if it is similar and recent; returns whether it did.
    mutating func merge(earlier: ClusterChangeBuilder) -> Bool {
        guard events.isEmpty, earlier.events.isEmpty, created.isEmpty == earlier.created.isEmpty,
            deleted.isEmpty == earlier.deleted.isEmpty, kind == earlier.kind,
            isProblem == earlier.isProblem,
            firstTimestamp &- earlier.timestamp <= Self.maxGapMilliseconds
        else { return false }
        (offset, firstTimestamp) = (earlier.offset, earlier.firstTimestamp)
        created += earlier.created
        deleted += earlier.deleted
        newPartitions += earlier.newPartitions
        for (effect, more) in earlier.partitions {
            partitions[effect, default: Partitions()].ids.formUnion(more.ids)
            partitions[effect]?.brokers.formUnion(more.brokers)
            partitions[effect]?.reasons.formUnion(more.reasons)
        }
        return true
    }

    // MARK: Records

    /// Adds a control record of the quorum, in the form of `MetadataLogEntry`.
    mutating func add(control type: String, json: String, epoch: LeaderEpoch) {
        guard let fields = try? Google_Protobuf_Struct(jsonString: json) else { return }
        func id(_ value: Google_Protobuf_Value?) -> NodeID? {
            value.flatMap { Int32(exactly: $0.numberValue) }.map { NodeID($0) }
        }
        if type == "leaderChange", let leader = id(fields["leader"]) {
            addEvent(
                .controller, "controller \(leader) was elected in epoch \(epoch)", node: leader)
        } else if type == "voters", let voters = fields["voters"]?.listValue.values {
            let ids = Set(voters.compactMap { id($0.structValue["id"]) })
            addEvent(.controller, "the quorum's voters are now \(Self.names("controller", ids))")
        }
    }

    /// - Parameter image: the current metadata, whose replica lists show whether a record's ISR is complete.
    mutating func add(_ record: MetadataRecord, image: MetadataImage) {
        switch record {
        case .featureLevel(let name, let level):
            addEvent(
                .feature, "feature \(MetadataFeatures.publicName(of: name)) is at level \(level)")
        case .registerBroker(let broker): add(broker)
        case .unregisterBroker(let id, _):
            addEvent(.broker, "broker \(id) was unregistered", node: id)
        case .brokerChange(let change): add(change)
        case .topic(let id, _, _, _): created.append(id)
        case .removeTopic(let id): deleted.append(id)
        case .partition(let id, _):
            if created.last == id.topic { newPartitions += 1 } else { addEffect(.added, id) }
        case .partitionChange(let change): add(change, now: image.partition(change.id))
        // A topic's initial configs are part of its creation.
        case .config(let change): if created.isEmpty { add(change) }
        case .access(.saltKey): break
        case .access(let change): addEvent(.access, Self.clause(for: change))
        case .noOp, .producerIDs, .deletedTopics: break
        }
    }

    private mutating func add(_ broker: BrokerRegistration) {
        let (id, failed) = (
            broker.id, broker.offlineDirectories.count + broker.lostDirectories.count
        )
        addEvent(
            failed > 0 ? .disk : .broker,
            "broker \(id) has started at \(broker.host):\(broker.port)"
                + (failed > 0 ? ", without \(failed) of its log directories" : ""), node: id,
            isProblem: failed > 0)
    }

    private mutating func add(_ change: BrokerChange) {
        let id = change.id
        if change.fenced == true {
            // After a controlled shutdown the broker has no partitions left to lose.
            addEvent(.broker, "broker \(id) was fenced", node: id, isProblem: !partitions.isEmpty)
        } else if change.inControlledShutdown == true {
            addEvent(.broker, "broker \(id) is shutting down", node: id)
        } else if change.fenced == false {
            addEvent(.broker, "broker \(id) was unfenced", node: id)
        }
    }

    private mutating func add(_ change: PartitionChange, now state: PartitionState?) {
        let id = change.id
        if let offline = change.offlineReplicas, !offline.isEmpty {
            addEffect(.offline, id, offline)
        }
        if let target = change.targetReplicas {
            addEffect(target.isEmpty ? .reassignmentEnded : .reassignmentStarted, id)
        } else if change.replicas != nil {
            addEffect(.reassignmentEnded, id)
        }
        if let isPinned = change.isPinned, change.targetReplicas == nil, change.replicas == nil {
            addEffect(isPinned ? .pinned : .unpinned, id)
        }
        switch change.leader {
        case .broker(let leader)?:
            let effect: Effect = change.electionReason == .unclean ? .unclean : .elected
            addEffect(effect, id, [leader])
            if let reason = change.electionReason { partitions[effect]?.reasons.insert(reason) }
        case .none?: addEffect(.leaderless, id)
        case nil:
            // A record has only the new ISR, not which replicas joined or left.
            guard let isr = change.isr, change.replicas == nil, let state else { return }
            if isr.count >= state.finalReplicas.count {
                addEffect(.inSync, id)
            } else {
                addEffect(.outOfSync, id, state.finalReplicas.filter { !isr.contains($0) })
            }
        }
    }

    private mutating func add(_ change: ConfigChange) {
        // No config in the metadata is secret today, but one that is named like a secret is never shown.
        let isSecret = change.name.contains("password") || change.name.contains("secret")
        let what =
            change.value.map {
                isSecret
                    ? "was changed" : "was set to \($0.isEmpty ? "an empty value" : $0.truncated)"
            }
            ?? "was reset to its default"
        switch change.resource {
        case .topic(let name):
            events.append(
                Event(
                    kind: .config, text: "config \(change.name) of topic \(name) \(what)",
                    topic: name))
        case .broker(let id) where change.name == "cordoned.log.dirs" && change.value ?? "*" == "*":
            addEvent(
                .broker, "broker \(id) was \(change.value == nil ? "un" : "")cordoned", node: id)
        case .broker(let id):
            addEvent(.config, "config \(change.name) of broker \(id) \(what)", node: id)
        // X8: events are not filtered by group, so they name none.
        case .group: addEvent(.config, "config \(change.name) of a group \(what)")
        case .clusterDefault: addEvent(.config, "config \(change.name) of the cluster \(what)")
        }
    }

    private static func clause(for change: AccessChange) -> String {
        switch change {
        case .rule(let rule, let exists):
            "an ACL was \(exists ? "added" : "removed"): \(rule.arguments)"
        case .quota: "the quota \(change)"
        case .credential, .roles, .saltKey: "\(change)"
        }
    }

    private mutating func addEvent(
        _ kind: ClusterChange.Kind, _ text: String, node: NodeID? = nil, isProblem: Bool = false
    ) {
        events.append(Event(kind: kind, text: text, node: node, isProblem: isProblem))
    }

    private mutating func addEffect(
        _ effect: Effect, _ id: TopicPartition, _ brokers: [NodeID] = []
    ) {
        partitions[effect, default: Partitions()].ids.insert(id)
        partitions[effect]?.brokers.formUnion(brokers)
    }
}
