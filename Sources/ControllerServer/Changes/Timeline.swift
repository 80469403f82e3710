import Essentials
import HashTreeCollections
import Metadata
import Quorum

/// A human-readable cluster event, as `millrace cluster changes` lists it.
struct ClusterChange: Equatable, Sendable {
    enum Kind: String, Sendable {
        case controller, broker, disk, topic, partition, config, access, feature
    }

    /// The offset of its first record in the metadata log.
    var offset: Offset
    /// The time of its last record, in milliseconds since 1970.
    var timestamp: Int64
    var kind: Kind
    var message: String
    var topic: String?
    var node: NodeID?
    /// Whether something failed or was lost.
    var isProblem = false
}

/// Builds cluster changes from the metadata log, which is read backwards from its end.
///
/// Each batch is one change. Similar batches in quick succession are merged, so that a thousand new topics do not hide
/// earlier events.
struct Timeline: Sendable {
    /// The current metadata.
    private let image: MetadataImage
    /// The names of deleted topics.
    private var names: [TopicID: String]
    /// Newest first.
    private var builders: [ClusterChangeBuilder] = []

    init(image: MetadataImage, deletedNames: [TopicID: String]) {
        self.image = image
        names = deletedNames
    }

    /// The number of changes; the oldest may still absorb earlier batches.
    var count: Int { builders.count }

    /// Adds whole batches, in log order, that directly precede those added so far.
    mutating func prepend(_ entries: [MetadataLogEntry]) {
        var batches: [ClusterChangeBuilder] = []
        for entry in entries {
            if batches.last?.offset != entry.batchOffset {
                batches.append(
                    ClusterChangeBuilder(offset: entry.batchOffset, timestamp: entry.timestamp))
            }
            switch entry.content {
            case .control(let type, let json):
                batches[batches.count - 1].add(control: type, json: json, epoch: entry.epoch)
            case .record(let bytes):
                // An undecodable committed record stops the controller, so this is not expected.
                guard let record = try? MetadataRecord(decoding: bytes) else { continue }
                if case .topic(let id, let name, _, _) = record { names[id] = name }
                batches[batches.count - 1].add(record, image: image)
            }
        }
        for batch in batches.reversed() where batch.kind != nil {
            if builders.isEmpty || !builders[builders.count - 1].merge(earlier: batch) {
                builders.append(batch)
            }
        }
    }

    /// Returns the changes, newest first.
    func changes(limit: Int) -> [ClusterChange] {
        builders.prefix(limit).compactMap { builder in
            builder.change { image.topics[$0]?.name ?? names[$0] ?? "\($0)" }
        }
    }
}
