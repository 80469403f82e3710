package import Essentials

/// A quarantined log, which belongs to no partition but keeps all its files.
package struct StrayLog: Hashable, Sendable {
    /// The folder's current name.
    package var name: String
    /// The folder's original name.
    package var folder: PartitionFolder
    /// `nil` if unknown.
    package var topicID: TopicID?
}

/// Quarantine of logs that are in another log's way or belong to no known partition, but may not be deleted.
///
/// Only the folder and its checkpoint entries are renamed, so the log can be restored.
extension LogDirectory {
    /// Durably quarantines logs that are not open.
    package func quarantine(_ folders: [PartitionFolder]) throws(LogError) -> [StrayLog] {
        var strays: [StrayLog] = []
        for folder in folders {
            try checkNotMetadataLog(folder.name)
            try releaseJournal(folder.name)
            strays.append(
                StrayLog(
                    name: RenamedFolder.stray.name(for: folder.name), folder: folder,
                    topicID: try writeNameIfTruncated(folder.name)?.topicID))
        }
        let renamed = strays
        // Checkpoint first: after a crash in between, `reconcileCheckpoints` moves the entries back.
        try updateToleratingFullDisk { logs in
            for stray in renamed { logs.rename(stray.folder.name, to: stray.name) }
        }
        try health.performIO { () throws(FileError) in
            for stray in renamed {
                try fileSystem.rename("\(path)/\(stray.folder.name)", to: "\(path)/\(stray.name)")
            }
            try fileSystem.syncDirectory(path)
        }
        return strays
    }

    /// Restores a stray as a partition's folder, which must not exist.
    package func restore(_ stray: StrayLog, as folder: PartitionFolder) throws(LogError) {
        try checkNotMetadataLog(folder.name)
        try health.performIO { () throws(FileError) in
            try fileSystem.rename("\(path)/\(stray.name)", to: "\(path)/\(folder.name)")
            try fileSystem.syncDirectory(path)
        }
        try updateToleratingFullDisk { logs in
            // Existing checkpoints of the folder take precedence: they describe a log that was lost from there.
            logs.rename(stray.name, to: folder.name)
            // It is unknown how the log was closed, and whether it has producer state.
            logs.setPhase(.unchecked, of: folder.name)
            logs.setHasProducers(true, of: folder.name)
        }
    }

    /// Assigns a stray to a topic.
    package func claim(_ stray: StrayLog, for topicID: TopicID) throws(LogError) {
        var metadata = try metadata(of: stray.name) ?? PartitionMetadata(topicID: topicID)
        metadata.topicID = topicID
        metadata.folder = stray.folder.name
        try writeMetadata(metadata, to: stray.name)
    }

    /// Stores the folder name in `partition.metadata` if the stray's name will truncate it, and returns the metadata.
    private func writeNameIfTruncated(_ folder: String) throws(LogError) -> PartitionMetadata? {
        guard var metadata = try metadata(of: folder) else { return nil }
        guard RenamedFolder.stem(for: folder) != folder else { return metadata }
        metadata.folder = folder
        try writeMetadata(metadata, to: folder)
        return metadata
    }

    /// Returns all strays in this directory.
    package func strays() throws(LogError) -> [StrayLog] {
        var strays: [StrayLog] = []
        for name in try folders(.stray) {
            let metadata = try metadata(of: name)
            let stem = RenamedFolder.stem(of: name)
            strays.append(
                StrayLog(
                    name: name,
                    folder: PartitionFolder(metadata?.folder ?? stem)
                        ?? PartitionFolder(topic: stem, partition: 0),
                    topicID: metadata?.topicID))
        }
        return strays
    }
}
