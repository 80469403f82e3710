import DataProtos
import Essentials
import Groups
import HashTreeCollections
import Metadata

/// Converts between the topic names or ids of clients and the topic ids of coordinators.
struct TopicNames {
    let image: MetadataImage

    init(_ image: MetadataImage) {
        self.image = image
    }

    /// Returns the id of an existing topic; a nonempty `id` takes precedence over `name`.
    func id(named name: String, id: String = "") -> TopicID? {
        guard !id.isEmpty else { return image.topicIDs[name] }
        return TopicID(id).flatMap { image.topics[$0]?.id }
    }

    /// Returns the partitions, without those of unknown topics.
    func partitions(_ wire: [WireTopicPartitions]) -> [TopicPartition] {
        wire.flatMap { topic -> [TopicPartition] in
            guard let id = id(named: topic.topic, id: topic.topicID) else { return [] }
            return topic.partitions.map { TopicPartition(topic: id, partition: $0) }
        }
    }

    /// Groups the partitions by topic, without those of deleted topics.
    func wire(_ partitions: [TopicPartition]) -> [WireTopicPartitions] {
        var topics: [WireTopicPartitions] = []
        var last: TopicID?
        for partition in partitions.sorted() {
            guard let topic = image.topics[partition.topic] else { continue }
            if partition.topic != last {
                last = partition.topic
                var new = WireTopicPartitions()
                new.topic = topic.name
                new.topicID = topic.id.description
                topics.append(new)
            }
            topics[topics.count - 1].partitions.append(partition.partition)
        }
        return topics
    }
}

extension WireGroupEvent {
    /// Converts a coordinator's event; `nil` for `ended`, which the end of the stream conveys.
    init?(_ event: MemberEvent, _ names: TopicNames) {
        self.init()
        switch event {
        case .assigned(let assignment):
            memberID = assignment.member
            memberEpoch = assignment.epoch
            sessionTimeoutMs = Int32(clamping: assignment.sessionTimeout.milliseconds)
            self.assignment = WireAssignment(assignment, names)
        case .assign(let task):
            memberID = task.member
            memberEpoch = task.memberEpoch
            self.task = WireAssignmentTask(task, names)
        case .ended:
            return nil
        }
    }
}

extension WireAssignment {
    fileprivate init(_ assignment: MemberAssignment, _ names: TopicNames) {
        self.init()
        partitions = assignment.partitions.compactMap { partition, committed in
            guard let topic = names.image.topics[partition.topic] else { return nil }
            var assigned = WireAssignedPartition()
            assigned.topic = topic.name
            assigned.topicID = topic.id.description
            assigned.partition = partition.partition
            if let committed {
                assigned.committedOffset = committed.offset.rawValue
                if let epoch = committed.leaderEpoch {
                    assigned.committedLeaderEpoch = epoch.rawValue
                }
            }
            return assigned
        }
    }
}

extension WireAssignmentTask {
    fileprivate init(_ task: AssignmentTask, _ names: TopicNames) {
        self.init()
        assignor = task.assignor
        groupEpoch = task.groupEpoch
        partitions = names.wire(task.partitions)
        members = task.members.map { member in
            var wire = WireAssignmentTaskMember()
            wire.memberID = member.id
            wire.instanceID = member.instance ?? ""
            wire.rack = member.rack ?? ""
            wire.topics = member.topics.compactMap { names.image.topics[$0]?.name }
            wire.partitions = names.wire(member.partitions)
            return wire
        }
    }
}
