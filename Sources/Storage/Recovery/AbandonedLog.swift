package import Essentials

/// The state of a log when its directory failed, which decides what is kept when the log is reopened.
///
/// After a failed sync the kernel may cache pages that it will never write, so neither a read nor a later successful
/// sync proves anything about the disk. S16 therefore keeps only:
///
/// - Records below `durableEnd`, which were synced before the failure. Under `flush.policy=commit` the replica has
///   acknowledged no others, so it can truncate and refetch the rest without losing a committed record.
/// - With `keepsUnsynced`, the records above it, because the other policies commit without a sync. They are rewritten
///   and synced before recovery checks them, so that the checksums describe what is on disk.
package struct AbandonedLog: Sendable {
    /// Everything below was durable before the failure.
    package let durableEnd: Offset
    /// If the reopened log ends below this offset, it may lack committed records.
    package let requiredEnd: Offset
    var keepsUnsynced: Bool
    /// The bytes of each segment that no successful sync has covered.
    fileprivate let unsynced: [(segment: SegmentName, bytes: Range<Int>)]

    /// Rewrites the unsynced bytes that are kept, in place, and syncs them.
    func rewriteKeptRecords(in directory: String, _ fileSystem: any FileSystem) throws(LogError) {
        guard keepsUnsynced else { return }
        try io { () throws(FileError) in
            for (segment, bytes) in unsynced {
                let path = "\(directory)/\(segment.log)"
                // Recovery deals with a missing or short segment.
                guard try fileSystem.size(of: path) != nil else { continue }
                let file = try fileSystem.open(path, .readWrite)
                for start in stride(from: bytes.lowerBound, to: bytes.upperBound, by: 1 << 20) {
                    var chunk = [UInt8](repeating: 0, count: min(1 << 20, bytes.upperBound - start))
                    let count = try file.read(intoArray: &chunk, at: start)
                    try file.write(array: Array(chunk[..<count]), at: start)
                }
                try file.sync()
            }
        }
    }
}

extension Log {
    /// Closes a log whose directory has failed, without touching the disk.
    ///
    /// - Parameter keepsUnsynced: whether records may have been committed before they were durable here.
    /// - Returns: what `RecoveryOptions` needs to open the log again.
    package func abandon(keepsUnsynced: Bool) -> AbandonedLog {
        defer { unavailableReason = .closed }
        // A corrupt log may end before its files do, and only its repair may truncate it.
        let isCorrupt = if case .corrupt? = unavailableReason { true } else { false }
        return AbandonedLog(
            durableEnd: durableOffset, requiredEnd: keepsUnsynced ? logEndOffset : durableOffset,
            keepsUnsynced: keepsUnsynced || isCorrupt,
            unsynced: segments.filter { $0.durableSize < $0.size }.map {
                (segment: $0.name, bytes: $0.durableSize..<$0.size)
            })
    }
}
