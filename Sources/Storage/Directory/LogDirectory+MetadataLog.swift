extension LogDirectory {
    /// The folder that keeps the last metadata log that was found corrupt, with its snapshots.
    package static let corruptMetadataFolder = metadataFolder + ".corrupt"

    /// Moves the metadata log, which must be closed, to `corruptMetadataFolder`, and forgets its checkpoints.
    ///
    /// The log takes the place of one that was quarantined earlier, unless it has no records. The call is durable
    /// when it returns, and may be repeated after a crash.
    package func quarantineMetadataLog() throws(LogError) {
        let current = "\(path)/\(Self.metadataFolder)"
        let quarantined = "\(path)/\(Self.corruptMetadataFolder)"
        try health.performIO { () throws(FileError) in
            guard try fileSystem.isDirectory(current) else { return }
            if try fileSystem.isDirectory(quarantined) {
                try fileSystem.removeRecursively(
                    isEmpty(Self.metadataFolder) ? current : quarantined)
            }
            if try fileSystem.isDirectory(current) {
                try fileSystem.rename(current, to: quarantined)
            }
            try fileSystem.syncDirectory(path)
        }
        try update { $0.remove(Self.metadataFolder) }
    }
}
