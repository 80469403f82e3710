import Essentials
import Synchronization

/// What there is in the folders of a log directory, without opening the logs.
extension LogDirectory {
    /// The folders that hold a partition's log, sorted; the metadata log's is none of them.
    package func partitionFolders() throws(LogError) -> [PartitionFolder] {
        try io { () throws(FileError) in
            try Self.logFolders(in: path, fileSystem).filter { $0 != Self.metadataFolder }
                .compactMap { PartitionFolder($0) }
        }
    }

    /// The folders that were renamed for one reason, sorted.
    func folders(_ kind: RenamedFolder) throws(LogError) -> [String] {
        try io { () throws(FileError) in
            try fileSystem.contents(of: path).filter { kind.matches($0) }
        }
    }

    /// Whose the log in `folder` is; `nil` when neither its file nor a note of that can be read.
    package func identity(of folder: String) throws(LogError) -> LogIdentity? {
        try readMetadata(of: folder).map { metadata, isFromFile in
            LogIdentity(
                topicID: metadata.topicID,
                order: LogCopyOrder(brokerEpoch: metadata.brokerEpoch, moves: metadata.moves),
                isFromFile: isFromFile)
        }
    }

    func metadata(of folder: String) throws(LogError) -> PartitionMetadata? {
        try readMetadata(of: folder)?.metadata
    }

    private func readMetadata(
        of folder: String
    ) throws(LogError) -> (metadata: PartitionMetadata, isFromFile: Bool)? {
        let entry = state.withLock { $0.logs[folder] }
        var bytes: [UInt8]?
        if case .inherited(let closed?) = entry.phase, !closed.metadata.isEmpty {
            bytes = closed.metadata
        } else {
            do throws(FileError) {
                bytes = try fileSystem.readFile("\(path)/\(folder)/\(PartitionMetadata.fileName)")
            } catch {
                // The register has a copy. Without one the read is retried: a log of unknown identity would be
                // quarantined (S15).
                guard error.isUnreadable, entry.metadata != nil else { throw .io(error) }
            }
        }
        let chosen = PartitionMetadata.choose(file: bytes, noted: entry.metadata)
        if let chosen, chosen.isFromFile {
            state.withLock { $0.logs.setMetadata(chosen.metadata, of: folder) }
        }
        return chosen
    }

    /// Writes the file that says whose log is in `folder`, durably.
    func writeMetadata(_ metadata: PartitionMetadata, to folder: String) throws(LogError) {
        let bytes = metadata.encoded
        try health.watch { () throws(FileError) in
            try fileSystem.replaceFile(
                PartitionMetadata.fileName, in: "\(path)/\(folder)", with: bytes)
        }
        // The list of closed logs holds what the file said before.
        state.withLock { $0.logs.forgetClosedLog(folder) }
    }

    /// Writes the file that says whose log is in `folder` again, as it was noted.
    package func repairMetadata(of folder: String) throws(LogError) {
        guard let metadata = try metadata(of: folder) else { return }
        try writeMetadata(metadata, to: folder)
    }

    /// Whether a folder holds records that somebody may rely on, whatever else may be missing from it or
    /// be damaged.
    ///
    /// In one whose first flush a crash has cut short there may be records which nobody can rely on; see
    /// `LogFolder.makeDurable`. A folder that can't be looked into counts as one that does: nobody may take
    /// it for empty.
    package func hasRecords(_ folder: String) -> Bool {
        let directory = "\(path)/\(folder)"
        do throws(FileError) {
            guard try fileSystem.isDirectory(directory) else { return false }
            let names = try fileSystem.contents(of: directory)
            guard checkpoint(of: folder).floor > 0 || names.contains(EpochCache.fileName) else {
                return false
            }
            for name in names where name.hasSuffix(".log") {
                if try fileSystem.size(of: "\(directory)/\(name)") ?? 0 > 0 { return true }
            }
            return false
        } catch {
            return true
        }
    }

    /// Whether there is nothing in the folder's segments, if it has any.
    package func isEmpty(_ folder: String) -> Bool {
        let directory = "\(path)/\(folder)"
        do throws(FileError) {
            for name in try fileSystem.contents(of: directory) where name.hasSuffix(".log") {
                if try fileSystem.size(of: "\(directory)/\(name)") != 0 { return false }
            }
            return true
        } catch {
            return false
        }
    }

    /// Whether there is such a folder, or may be.
    package func hasFolder(_ folder: String) -> Bool {
        (try? fileSystem.isDirectory("\(path)/\(folder)")) ?? true
    }

    /// How many bytes have to be read and checked before the log in `folder` can be used, about; 0 for one that is
    /// open, or being opened.
    package func bytesToCheck(_ folder: String) -> Int {
        let entry = state.withLock { $0.logs[folder] }
        let directory = "\(path)/\(folder)"
        guard entry.phase.needsCheck, let names = try? fileSystem.contents(of: directory) else {
            return 0
        }
        let segments = names.filter { $0.hasSuffix(".log") }.compactMap { SegmentName($0) }
        let checkpoint = entry.noted.checkpoint
        let known = max(checkpoint.recoveryPoint, checkpoint.logStartOffset ?? 0)
        let first = segments.lastIndex { $0.baseOffset <= known } ?? 0
        return segments.dropFirst(first).reduce(0) { sum, segment in
            sum + (((try? fileSystem.size(of: "\(directory)/\(segment.log)")) ?? nil) ?? 0)
        }
    }
}
