import Essentials

/// A log directory's state for each of its logs, by folder name.
struct LogTable {
    struct Entry: Equatable {
        var phase = LogPhase.absent
        /// The current or pending contents of the checkpoint files.
        fileprivate(set) var checkpointed = CheckpointedOffsets()
        /// A copy of `partition.metadata`, in case that file is corrupt.
        fileprivate(set) var metadata: PartitionMetadata?
        /// Whether the log may have had producer state when it was closed.
        var hasProducers = false
    }

    private(set) var entries: [String: Entry] = [:]
    /// The checkpoint files that may differ from the entries.
    private(set) var outdated: Set<CheckpointFile> = []
    /// Whether the partition metadata checkpoint may differ from the entries.
    private(set) var isMetadataOutdated = false

    /// An unknown folder has an empty entry.
    subscript(_ folder: String) -> Entry { entries[folder] ?? Entry() }

    var foldersWithOffsets: Set<String> {
        Set(entries.filter { $0.value.checkpointed != CheckpointedOffsets() }.keys)
    }

    // MARK: Checkpoints

    mutating func set(_ file: CheckpointFile, of folder: String, to offset: Offset?) {
        guard self[folder].checkpointed[file] != offset else { return }
        entries[folder, default: Entry()].checkpointed[file] = offset
        outdated.insert(file)
    }

    /// Lowers a checkpointed offset to at most `offset`.
    mutating func lower(_ file: CheckpointFile, of folder: String, to offset: Offset) {
        if let checkpointed = self[folder].checkpointed[file], checkpointed > offset {
            set(file, of: folder, to: offset)
        }
    }

    mutating func setMetadata(_ metadata: PartitionMetadata?, of folder: String) {
        var metadata = metadata
        // The entry's key has the folder name.
        metadata?.folder = nil
        guard self[folder].metadata != metadata else { return }
        entries[folder, default: Entry()].metadata = metadata
        isMetadataOutdated = true
    }

    mutating func removeOffsets(of folder: String) {
        for file in CheckpointFile.allCases { set(file, of: folder, to: nil) }
    }

    /// Moves a folder's offsets to another name, keeping any that the new name already has.
    mutating func moveOffsets(of folder: String, to newName: String) {
        for file in CheckpointFile.allCases {
            guard let offset = self[folder].checkpointed[file] else { continue }
            if self[newName].checkpointed[file] == nil { set(file, of: newName, to: offset) }
            set(file, of: folder, to: nil)
        }
    }

    // MARK: Lifecycle

    mutating func setPhase(_ phase: LogPhase, of folder: String) {
        entries[folder, default: Entry()].phase = phase
    }

    /// Drops a closed log's summary after its files have changed.
    mutating func forgetClosedLog(_ folder: String) {
        switch self[folder].phase {
        case .cleanShutdown: setPhase(.cleanShutdown(nil), of: folder)
        case .closed(let generation, _):
            setPhase(.closed(generation: generation, nil), of: folder)
        case .absent, .uncleanShutdown, .open, .movedIn, .unchecked: break
        }
    }

    mutating func setHasProducers(_ hasProducers: Bool, of folder: String) {
        entries[folder, default: Entry()].hasProducers = hasProducers
    }

    mutating func remove(_ folder: String) {
        removeOffsets(of: folder)
        setMetadata(nil, of: folder)
        entries[folder] = nil
    }

    /// Moves a log's checkpoints and metadata, but not its phase, to a new name.
    mutating func rename(_ folder: String, to newName: String) {
        setMetadata(self[folder].metadata, of: newName)
        moveOffsets(of: folder, to: newName)
        remove(folder)
    }

    // MARK: Files

    /// Reads the checkpoint files.
    init(reading directory: String, _ fileSystem: any FileSystem) throws(FileError) {
        for file in CheckpointFile.allCases {
            for (folder, offset) in try file.read(in: directory, fileSystem) {
                entries[folder, default: Entry()].checkpointed[file] = offset
            }
        }
        for (folder, metadata) in try PartitionMetadataCheckpoint.read(in: directory, fileSystem) {
            entries[folder, default: Entry()].metadata = metadata
        }
    }

    /// Writes the outdated checkpoint files; those that fail stay outdated.
    mutating func writeOffsets(
        in directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) {
        for file in outdated.sorted() {
            try file.write(
                entries.compactMapValues { $0.checkpointed[file] }, in: directory, fileSystem)
            outdated.remove(file)
        }
    }

    /// Writes the partition metadata checkpoint if it is outdated.
    mutating func writeMetadataCheckpoint(
        in directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) {
        guard isMetadataOutdated else { return }
        try PartitionMetadataCheckpoint.write(
            entries.compactMapValues(\.metadata), in: directory, fileSystem)
        isMetadataOutdated = false
    }
}
