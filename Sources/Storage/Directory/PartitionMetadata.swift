import Essentials

/// The file that binds a partition's folder to a topic id, because topic names are reused.
struct PartitionMetadata: Equatable {
    static let fileName = "partition.metadata"
    private static let checksum = ChecksumLine(key: "crc32c: ")

    var topicID: TopicID
    /// The broker epoch under which the log was created; `none` if unknown.
    var brokerEpoch = BrokerEpoch.none
    /// The number of moves between log directories since then.
    var moves: Int64 = 0
    /// The folder's original name, if its current name does not show it.
    var folder: String?

    init(topicID: TopicID, brokerEpoch: BrokerEpoch = .none, moves: Int64 = 0) {
        self.topicID = topicID
        self.brokerEpoch = brokerEpoch
        self.moves = moves
    }

    var encoded: [UInt8] {
        var text = "version: 0\ntopic_id: \(topicID)\n"
        if brokerEpoch != .none { text += "broker_epoch: \(brokerEpoch)\n" }
        if moves > 0 { text += "moves: \(moves)\n" }
        if let folder { text += "folder: \(folder)\n" }
        return Self.checksum.appending(to: text)
    }

    init?(decoding bytes: [UInt8]) {
        guard let metadata = Self.read(bytes)?.metadata else { return nil }
        self = metadata
    }

    /// Returns the metadata and whether a checksum verified it, or `nil` if the file is invalid.
    private static func read(_ bytes: [UInt8]) -> (metadata: PartitionMetadata, isVerified: Bool)? {
        guard let (content, isChecked) = checksum.content(of: bytes) else { return nil }
        let lines = String(decoding: content, as: UTF8.self).split(separator: "\n")
        func value(_ key: String) -> Substring? {
            lines.dropFirst().first { $0.hasPrefix(key) }?.dropFirst(key.count)
        }
        guard lines.first == "version: 0",
            let topicID = value("topic_id: ").flatMap({ TopicID(String($0)) })
        else { return nil }
        var metadata = PartitionMetadata(topicID: topicID)
        metadata.brokerEpoch =
            value("broker_epoch: ").flatMap { Int64($0) }.map { BrokerEpoch($0) } ?? .none
        metadata.moves = max(0, value("moves: ").flatMap { Int64($0) } ?? 0)
        metadata.folder = value("folder: ").map(String.init)
        return (metadata, isChecked)
    }

    /// Chooses between the folder's file and the checkpointed copy, which may describe an earlier log in the folder.
    ///
    /// - Parameter file: `nil` if it is missing or unreadable.
    static func choose(
        file: [UInt8]?, checkpointed: PartitionMetadata?
    ) -> (metadata: PartitionMetadata, isFromFile: Bool)? {
        guard let (metadata, isVerified) = file.flatMap({ read($0) }) else {
            return checkpointed.map { ($0, false) }
        }
        // A file without a checksum is from an earlier release and may be corrupt. If that release had recreated the
        // log, the file would have a later broker epoch than the checkpoint.
        guard let checkpointed, !isVerified, metadata.topicID != checkpointed.topicID,
            metadata.brokerEpoch <= checkpointed.brokerEpoch
        else { return (metadata, true) }
        return (checkpointed, false)
    }
}

/// A log directory's copy of all `partition.metadata` files, in case one is corrupt.
enum PartitionMetadataCheckpoint {
    static let fileName = "partition-metadata-checkpoint"

    /// Returns the entries by folder, or none if the file is corrupt; it is refilled as logs are opened.
    static func read(
        in directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> [String: PartitionMetadata] {
        let bytes = try fileSystem.readFile("\(directory)/\(fileName)") ?? []
        var entries: [String: PartitionMetadata] = [:]
        for line in CheckpointText.lines(of: bytes, version: 0) ?? [] {
            guard line.count == 4, let id = TopicID(String(line[1])), let epoch = Int64(line[2]),
                let moves = Int64(line[3])
            else { continue }
            entries[String(line[0])] = PartitionMetadata(
                topicID: id, brokerEpoch: BrokerEpoch(epoch), moves: moves)
        }
        return entries
    }

    static func write(
        _ entries: [String: PartitionMetadata], in directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) {
        let lines = entries.sorted { $0.key < $1.key }.map { folder, metadata in
            "\(folder) \(metadata.topicID) \(metadata.brokerEpoch.rawValue) \(metadata.moves)"
        }
        try fileSystem.replaceFile(
            fileName, in: directory, with: CheckpointText.encode(lines, version: 0))
    }
}
