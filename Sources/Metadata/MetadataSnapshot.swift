import Access
package import Essentials
import HashTreeCollections

extension MetadataImage {
    /// Returns the records that rebuild this image, generated lazily, one topic at a time.
    ///
    /// Equal images give the same records in the same order: feature levels, the next producer id, deleted topics,
    /// brokers, topics by name with their partitions, configs, and access.
    package func snapshotRecords() -> some Sequence<MetadataRecord> {
        SnapshotSection.parts(of: self).lazy.flatMap { $0.records(in: self) }
    }

    /// Builds an image from a snapshot's records.
    ///
    /// - Parameters:
    ///   - endOffset: the end, exclusive, of the log prefix that the snapshot replaces.
    ///   - epoch: the leader epoch of the last record before `endOffset`.
    /// - Throws: the error of the first record that does not apply.
    package init(
        snapshot records: some Sequence<MetadataRecord>, endOffset: Offset, epoch: LeaderEpoch
    ) throws(MetadataError) {
        var builder = MetadataImageBuilder()
        for record in records { try builder.add(record) }
        self = builder.finish(endOffset: endOffset, epoch: epoch)
    }
}

/// Builds an image from the records of a snapshot, which have no log offsets.
package struct MetadataImageBuilder {
    private var image = MetadataImage()

    package init() {}

    package mutating func add(_ record: MetadataRecord) throws(MetadataError) {
        // A delta against an empty image would be useless.
        var changes: MetadataDelta?
        try image.replay(record, changes: &changes)
    }

    /// The image after the log up to `endOffset`, whose last record has leader epoch `epoch`.
    package consuming func finish(endOffset: Offset, epoch: LeaderEpoch) -> MetadataImage {
        image.advance(to: endOffset, epoch: epoch)
        return image
    }
}

/// A section of a snapshot whose records are generated together.
private enum SnapshotSection {
    case feature(String)
    case producerIDs
    /// The deletions with these sequence numbers.
    case deletedTopics(Range<Int64>)
    case broker(NodeID)
    case topic(TopicID)
    case configs(ConfigResource)
    case access

    static func parts(of image: MetadataImage) -> [SnapshotSection] {
        var parts = image.features.keys.sorted().map { SnapshotSection.feature($0) }
        if image.nextProducerID > 0 { parts.append(.producerIDs) }
        parts += image.deletedTopics.chunks.map { .deletedTopics($0) }
        parts += image.brokers.keys.sorted().map { .broker($0) }
        parts += image.topicIDs.sorted { $0.key < $1.key }.map { .topic($0.value) }
        parts += image.configs.keys.sorted().map { .configs($0) }
        return parts + [.access]
    }

    func records(in image: MetadataImage) -> [MetadataRecord] {
        switch self {
        case .feature(let name):
            return image.features[name].map { [.featureLevel(name: name, level: $0)] } ?? []
        case .access:
            return image.access.changes.map { .access($0) }
        case .producerIDs:
            // The owner of the last block no longer matters.
            return [.producerIDs(broker: -1, epoch: .none, next: image.nextProducerID)]
        case .deletedTopics(let range):
            return [.deletedTopics(first: range.lowerBound, ids: image.deletedTopics[range])]
        case .broker(let id):
            return image.brokers[id].map { [.registerBroker($0)] } ?? []
        case .topic(let id):
            guard let topic = image.topics[id] else { return [] }
            var records: [MetadataRecord] = []
            records.reserveCapacity(topic.partitions.count + 1)
            records.append(
                .topic(id: id, name: topic.name, request: topic.request, owner: topic.owner))
            for (number, state) in topic.partitions.enumerated() {
                records.append(
                    .partition(TopicPartition(topic: id, partition: Int32(number)), state))
            }
            return records
        case .configs(let resource):
            let configs = (image.configs[resource] ?? [:]).sorted { $0.key < $1.key }
            return configs.map { name, value in
                .config(ConfigChange(resource: resource, name: name, value: value))
            }
        }
    }
}

extension ConfigResource: Comparable {
    /// The cluster's default, then brokers by id, then topics and groups by name.
    package static func < (left: ConfigResource, right: ConfigResource) -> Bool {
        switch (left, right) {
        case (.topic(let left), .topic(let right)): left < right
        case (.broker(let left), .broker(let right)): left < right
        case (.group(let left), .group(let right)): left < right
        case (_, .group): true
        case (.group, _): false
        case (.clusterDefault, .clusterDefault): false
        case (.clusterDefault, _), (.broker, .topic): true
        case (.topic, .broker), (_, .clusterDefault): false
        }
    }
}
