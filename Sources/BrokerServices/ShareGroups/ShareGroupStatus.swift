import Configuration
import Coordination
import Essentials
import HashTreeCollections
import Metadata
import ShareGroups

/// A share group's backlog and blocked partitions.
struct ShareGroupStatus: Sendable {
    struct Counts: Sendable {
        /// Records that were read from the log but are not yet acknowledged or discarded.
        var unfinished = 0
        /// Unfinished records that wait for their delivery time.
        var delayed = 0
    }

    /// The raw values appear in the API and in metrics.
    enum Reason: String, CaseIterable, Sendable {
        case backlogLimit = "backlog_limit"
        case metadataLevel = "metadata_level"
        /// The partition has the maximum number of acquired records.
        case lockLimit = "lock_limit"
        /// A consumer holds one record for so long that it blocks later records with the same key.
        case heldKey = "held_key"
        case readFailure = "read_failure"
        case deadLetterFailure = "dead_letter_failure"
    }

    struct Blocked: Sendable {
        var partition: PartitionName
        var reason: Reason
        /// The details, and what to do next.
        var message: String
    }

    let group: String
    /// By topic.
    private(set) var counts: [String: Counts] = [:]
    private(set) var blocked: [Blocked] = []

    init(
        of group: String, in coordinator: ShareGroupCoordinator, image: MetadataImage,
        at time: CoordinatorTime
    ) {
        self.group = group
        guard let shareGroup = coordinator.groups[group] else { return }
        for (id, partition) in shareGroup.partitions {
            guard let topic = image.topics[id.topic]?.name else { continue }
            counts[topic, default: Counts()].unfinished += partition.unfinishedCount
            counts[topic, default: Counts()].delayed += partition.delayedCount(
                wallClock: time.wallClock)
        }
        for (id, blockage) in coordinator.blockages(of: group, at: time) {
            guard let topic = image.topics[id.topic]?.name else { continue }
            let (reason, message) = Self.explain(
                blockage, of: group, topic: topic,
                deadLetterTopic: shareGroup.settings.deadLetterTopic)
            blocked.append(
                Blocked(
                    partition: PartitionName(topic: topic, partition: id.partition), reason: reason,
                    message: message))
        }
    }

    private static func explain(
        _ blockage: ShareGroupBlockage, of group: String, topic: String, deadLetterTopic: String
    ) -> (Reason, String) {
        let setting = Settings.all.shareMaxUnfinishedRecords.name
        switch blockage {
        case .backlogLimit(let count):
            return (
                .backlogLimit,
                "new records are not read, because \(count) are unfinished and the coordinating broker has reached "
                    + "\(setting); if it has the memory, run `millrace config alter --cluster --set \(setting)=N`, or "
                    + "delete an unused share group with `millrace group delete`"
            )
        case .metadataLevel(let count):
            return (
                .metadataLevel,
                "new records are not read, because \(count) are unfinished and a larger backlog needs metadata "
                    + "level \(MetadataFeatures.shareGroupPages); when all nodes have this release, run "
                    + "`millrace cluster upgrade`"
            )
        case .lockLimit:
            return (
                .lockLimit,
                "consumers have acquired the maximum of \(SharePartition.maxAcquired) records and acknowledge none; "
                    + "run `millrace group describe \(group)` to see which consumers to check"
            )
        case .heldKey(let offset, let consumer):
            return (
                .heldKey,
                "consumer '\(consumer)' has held offset \(offset) for over an hour, blocking later records with its key; "
                    + "stop that consumer if it hangs; `millrace group describe \(group)` shows what else it holds"
            )
        case .readFailure(let reason):
            return (
                .readFailure,
                "the partition cannot be read (\(reason)); run `millrace topic describe \(topic)`"
            )
        case .deadLetterFailure(let reason):
            return (
                .deadLetterFailure,
                "dead letters cannot be written (\(reason)); run `millrace topic describe \(deadLetterTopic)`, or "
                    + "choose another topic with `millrace group configure \(group) --dead-letter-topic TOPIC`"
            )
        }
    }
}
