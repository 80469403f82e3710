import Essentials
import HashTreeCollections
import Metadata
import Quorum

/// Something that has happened to the cluster, for people.
struct ClusterChange: Equatable, Sendable {
    enum Kind: String, Sendable {
        case controller, broker, disk, topic, partition, config, access, feature
    }

    /// Of its first record in the metadata log.
    var offset: Offset
    /// Of its last record, in milliseconds since 1970.
    var timestamp: Int64
    var kind: Kind
    var sentence: String
    var topic: String?
    var node: NodeID?
    /// Something was lost or failed.
    var isTrouble = false
}

/// Makes changes of the metadata log, which it is given from its end backwards.
///
/// Each batch is one change. Batches of the same sort that follow one another closely are one, too, so that a thousand new
/// topics do not hide what came before them.
struct Timeline: Sendable {
    /// The metadata as they are now.
    private let image: MetadataImage
    /// Of topics that are gone.
    private var names: [TopicID: String]
    /// The newest first.
    private var drafts: [ChangeDraft] = []

    init(image: MetadataImage, deletedNames: [TopicID: String]) {
        self.image = image
        names = deletedNames
    }

    /// How many changes there are; the oldest may yet grow.
    var count: Int { drafts.count }

    /// Takes whole batches, in their order, that lie just before all that it has.
    mutating func prepend(_ entries: [MetadataLogEntry]) {
        var batches: [ChangeDraft] = []
        for entry in entries {
            if batches.last?.offset != entry.batchOffset {
                batches.append(ChangeDraft(offset: entry.batchOffset, timestamp: entry.timestamp))
            }
            switch entry.content {
            case .control(let type, let json):
                batches[batches.count - 1].take(control: type, json: json, epoch: entry.epoch)
            case .record(let bytes):
                // A committed record that can't be read stops the controller, which then answers nobody.
                guard let record = try? MetadataRecord(decoding: bytes) else { continue }
                if case .topic(let id, let name, _, _) = record { names[id] = name }
                batches[batches.count - 1].take(record, image: image)
            }
        }
        for batch in batches.reversed() where batch.kind != nil {
            if drafts.isEmpty || !drafts[drafts.count - 1].absorb(earlier: batch) {
                drafts.append(batch)
            }
        }
    }

    /// The newest first.
    func changes(limit: Int) -> [ClusterChange] {
        drafts.prefix(limit).compactMap { draft in
            draft.change { image.topics[$0]?.name ?? names[$0] ?? "\($0)" }
        }
    }
}
