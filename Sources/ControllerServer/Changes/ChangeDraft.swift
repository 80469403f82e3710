import Access
import Essentials
import HashTreeCollections
import Metadata
import SwiftProtobuf

/// What one batch of the metadata log, or a row of like ones, has decided; `ChangeDraft+Words` says it in a sentence.
struct ChangeDraft: Sendable {
    /// Something that is told by itself.
    struct Event: Sendable {
        var kind: ClusterChange.Kind
        var words: String
        var topic: String?
        var node: NodeID?
        var isTrouble = false
    }

    /// What happens to so many partitions at once that they are counted; in the order in which it is told.
    enum Effect: Hashable, Comparable, Sendable {
        case added
        case offline
        case moving
        case moved
        case pinned
        case released
        case unclean
        case leaderless
        case elected
        case outOfSync
        case inSync
    }

    /// The partitions with one effect.
    struct Partitions: Sendable {
        var ids: Set<TopicPartition> = []
        /// The new leaders, or the brokers whose replicas are offline, out of sync or to come.
        var brokers: Set<NodeID> = []
        var reasons: Set<ElectionReason> = []
    }

    private(set) var offset: Offset
    let timestamp: Int64
    private var firstTimestamp: Int64
    private(set) var events: [Event] = []
    private(set) var created: [TopicID] = []
    private(set) var deleted: [TopicID] = []
    /// Of the topics that were created.
    private(set) var newPartitions = 0
    private(set) var partitions: [Effect: Partitions] = [:]

    /// Batches that are further apart are never one change.
    private static let maxGapMilliseconds: Int64 = 5_000

    init(offset: Offset, timestamp: Int64) {
        self.offset = offset
        self.timestamp = timestamp
        firstTimestamp = timestamp
    }

    /// `nil` if there is nothing to tell.
    var kind: ClusterChange.Kind? {
        if !created.isEmpty || !deleted.isEmpty || partitions[.added] != nil { return .topic }
        if let event = events.first { return event.kind }
        return partitions[.offline] != nil ? .disk : partitions.isEmpty ? nil : .partition
    }

    var isTrouble: Bool {
        // Whether it is trouble that replicas have left with their broker depends on why the broker has.
        let effects: [Effect] =
            [.offline, .unclean, .leaderless] + (events.isEmpty ? [.outOfSync] : [])
        return events.contains(where: \.isTrouble) || effects.contains { partitions[$0] != nil }
    }

    /// Takes in the batch before, if that is more of the same; returns whether it has.
    mutating func absorb(earlier: ChangeDraft) -> Bool {
        guard events.isEmpty, earlier.events.isEmpty, created.isEmpty == earlier.created.isEmpty,
            deleted.isEmpty == earlier.deleted.isEmpty, kind == earlier.kind,
            isTrouble == earlier.isTrouble,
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

    /// Takes one of the quorum's own records, as `MetadataLogEntry` has it.
    mutating func take(control type: String, json: String, epoch: LeaderEpoch) {
        guard let fields = try? Google_Protobuf_Struct(jsonString: json) else { return }
        func id(_ value: Google_Protobuf_Value?) -> NodeID? {
            value.flatMap { Int32(exactly: $0.numberValue) }.map { NodeID($0) }
        }
        if type == "leaderChange", let leader = id(fields["leader"]) {
            tell(.controller, "controller \(leader) was elected in epoch \(epoch)", node: leader)
        } else if type == "voters", let voters = fields["voters"]?.listValue.values {
            let ids = Set(voters.compactMap { id($0.structValue["id"]) })
            tell(.controller, "the quorum's voters are now \(Self.names("controller", ids))")
        }
    }

    /// - Parameter image: the metadata as they are now, by which a record's in-sync replicas are all or too few.
    mutating func take(_ record: MetadataRecord, image: MetadataImage) {
        switch record {
        case .featureLevel(let name, let level):
            tell(.feature, "feature \(name) is at level \(level)")
        case .registerBroker(let broker): take(broker)
        case .unregisterBroker(let id, _): tell(.broker, "broker \(id) was unregistered", node: id)
        case .brokerChange(let change): take(change)
        case .topic(let id, _, _, _): created.append(id)
        case .removeTopic(let id): deleted.append(id)
        case .partition(let id, _):
            if created.last == id.topic { newPartitions += 1 } else { note(.added, id) }
        case .partitionChange(let change): take(change, now: image.partition(change.id))
        // The configs that a topic is made with are part of its creation.
        case .config(let change): if created.isEmpty { take(change) }
        case .access(.saltKey): break
        case .access(let change): tell(.access, Self.words(for: change))
        case .noOp, .producerIDs, .deletedTopics: break
        }
    }

    private mutating func take(_ broker: BrokerRegistration) {
        let (id, failed) = (
            broker.id, broker.offlineDirectories.count + broker.lostDirectories.count
        )
        tell(
            failed > 0 ? .disk : .broker,
            "broker \(id) has started at \(broker.host):\(broker.port)"
                + (failed > 0 ? ", without \(failed) of its log directories" : ""), node: id,
            isTrouble: failed > 0)
    }

    private mutating func take(_ change: BrokerChange) {
        let id = change.id
        if change.fenced == true {
            // A broker that stops in order has given up its partitions before.
            tell(.broker, "broker \(id) was fenced", node: id, isTrouble: !partitions.isEmpty)
        } else if change.inControlledShutdown == true {
            tell(.broker, "broker \(id) is shutting down", node: id)
        } else if change.fenced == false {
            tell(.broker, "broker \(id) serves", node: id)
        }
    }

    private mutating func take(_ change: PartitionChange, now state: PartitionState?) {
        let id = change.id
        if let offline = change.offlineReplicas, !offline.isEmpty { note(.offline, id, offline) }
        if let target = change.targetReplicas {
            note(target.isEmpty ? .moved : .moving, id)
        } else if change.replicas != nil {
            note(.moved, id)
        }
        if let isPinned = change.isPinned, change.targetReplicas == nil, change.replicas == nil {
            note(isPinned ? .pinned : .released, id)
        }
        switch change.leader {
        case .broker(let leader)?:
            let effect: Effect = change.electionReason == .unclean ? .unclean : .elected
            note(effect, id, [leader])
            if let reason = change.electionReason { partitions[effect]?.reasons.insert(reason) }
        case .none?: note(.leaderless, id)
        case nil:
            // A record has the new in-sync replicas alone, so it does not show who came or went.
            guard let isr = change.isr, change.replicas == nil, let state else { return }
            if isr.count >= state.finalReplicas.count {
                note(.inSync, id)
            } else {
                note(.outOfSync, id, state.finalReplicas.filter { !isr.contains($0) })
            }
        }
    }

    private mutating func take(_ change: ConfigChange) {
        // No config that lives in the metadata is a secret today; one that is named like one is never shown.
        let isSecret = change.name.contains("password") || change.name.contains("secret")
        let what =
            change.value.map { isSecret ? "was changed" : "was set to \($0.shortened)" }
            ?? "is back at its default"
        switch change.resource {
        case .topic(let name):
            events.append(
                Event(
                    kind: .config, words: "config \(change.name) of topic \(name) \(what)",
                    topic: name))
        case .broker(let id) where change.name == "cordoned.log.dirs" && change.value ?? "*" == "*":
            tell(.broker, "broker \(id) was \(change.value == nil ? "un" : "")cordoned", node: id)
        case .broker(let id):
            tell(.config, "config \(change.name) of broker \(id) \(what)", node: id)
        case .clusterDefault: tell(.config, "config \(change.name) of the cluster \(what)")
        }
    }

    private static func words(for change: AccessChange) -> String {
        switch change {
        case .rule(let rule, let exists):
            "an access rule was \(exists ? "added" : "removed"): \(rule.arguments)"
        case .quota: "the quota \(change)"
        case .credential, .roles, .saltKey: "\(change)"
        }
    }

    private mutating func tell(
        _ kind: ClusterChange.Kind, _ words: String, node: NodeID? = nil, isTrouble: Bool = false
    ) {
        events.append(Event(kind: kind, words: words, node: node, isTrouble: isTrouble))
    }

    private mutating func note(_ effect: Effect, _ id: TopicPartition, _ brokers: [NodeID] = []) {
        partitions[effect, default: Partitions()].ids.insert(id)
        partitions[effect]?.brokers.formUnion(brokers)
    }
}
