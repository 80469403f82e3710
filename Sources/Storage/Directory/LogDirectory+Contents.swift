import Essentials
import Synchronization

/// Inspection of folders without opening their logs.
extension LogDirectory {
    /// Returns the sorted partition folders, excluding the metadata log.
    package func partitionFolders() throws(LogError) -> [PartitionFolder] {
        try io { () throws(FileError) in
            try Self.logFolders(in: path, fileSystem).filter { $0 != Self.metadataFolder }
                .compactMap { PartitionFolder($0) }
        }
    }

    /// Returns the sorted names of the renamed folders of one kind.
    func folders(_ kind: RenamedFolder) throws(LogError) -> [String] {
        try io { () throws(FileError) in
            try fileSystem.contents(of: path).filter { kind.matches($0) }
        }
    }

    /// Returns the identity of the log in `folder`, or `nil` if neither its file nor the checkpoint has it.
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
        if case .cleanShutdown(let closed?) = entry.phase, !closed.metadata.isEmpty {
            bytes = closed.metadata
        } else {
            do throws(FileError) {
                bytes = try fileSystem.readFile("\(path)/\(folder)/\(PartitionMetadata.fileName)")
            } catch {
                // The checkpoint has a copy. Without one the read is retried: a log of unknown identity would be
                // quarantined (S15).
                guard error.isUnreadable, entry.metadata != nil else { throw .io(error) }
            }
        }
        let chosen = PartitionMetadata.choose(file: bytes, checkpointed: entry.metadata)
        if let chosen, chosen.isFromFile {
            state.withLock { $0.logs.setMetadata(chosen.metadata, of: folder) }
        }
        return chosen
    }

    /// Durably writes `partition.metadata` in `folder`.
    func writeMetadata(_ metadata: PartitionMetadata, to folder: String) throws(LogError) {
        let bytes = metadata.encoded
        try health.performIO { () throws(FileError) in
            try fileSystem.replaceFile(
                PartitionMetadata.fileName, in: "\(path)/\(folder)", with: bytes)
        }
        // The `ClosedLog` summary has the file's old contents.
        state.withLock { $0.logs.forgetClosedLog(folder) }
    }

    /// Rewrites `partition.metadata` in `folder` from its checkpointed copy.
    package func repairMetadata(of folder: String) throws(LogError) {
        guard let metadata = try metadata(of: folder) else { return }
        try writeMetadata(metadata, to: folder)
    }

    /// Whether a folder holds records that may have been acknowledged, even if it is incomplete or corrupt.
    ///
    /// Records from before the first completed flush do not count; see `LogFolder.makeDurable`. An unreadable folder
    /// counts as having records.
    package func hasRecords(_ folder: String) -> Bool {
        let directory = "\(path)/\(folder)"
        do throws(FileError) {
            guard try fileSystem.isDirectory(directory) else { return false }
            let names = try fileSystem.contents(of: directory)
            guard checkpoint(of: folder).minLogEndOffset > 0 || names.contains(EpochCache.fileName)
            else {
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

    /// Whether all segments in the folder are empty.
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

    /// Whether the folder exists, or may exist.
    package func hasFolder(_ folder: String) -> Bool {
        (try? fileSystem.isDirectory("\(path)/\(folder)")) ?? true
    }

    /// Estimates the bytes that recovery must check in `folder`; 0 if the log is open or opening.
    package func bytesToRecover(_ folder: String) -> Int {
        let entry = state.withLock { $0.logs[folder] }
        let directory = "\(path)/\(folder)"
        guard entry.phase.needsRecovery, let names = try? fileSystem.contents(of: directory) else {
            return 0
        }
        let segments = names.filter { $0.hasSuffix(".log") }.compactMap { SegmentName($0) }
        let checkpoint = entry.checkpointed.checkpoint
        let known = max(checkpoint.recoveryPoint, checkpoint.logStartOffset ?? 0)
        let first = segments.lastIndex { $0.baseOffset <= known } ?? 0
        return segments.dropFirst(first).reduce(0) { sum, segment in
            sum + (((try? fileSystem.size(of: "\(directory)/\(segment.log)")) ?? nil) ?? 0)
        }
    }
}
