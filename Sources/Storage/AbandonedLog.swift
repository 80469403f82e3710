package import Essentials

/// What a process knew of a log when its directory failed; decides what is kept when the log is opened again.
///
/// After a failed sync the kernel may keep pages in its cache that it will never write. Reading them back, or
/// a later sync that succeeds, proves nothing about the disk. S16 therefore allows two kinds of records to stay:
///
/// - Records below `durableEnd`. A sync covered them and succeeded before the failure. Under
///   `flush.policy=commit` a replica has confirmed no others, to its leader or to a producer, so the rest is
///   truncated and fetched again, and the replica still has every record that was committed with its help.
/// - With `keepsUnsynced`, the records above it, because the other policies commit them without a sync. They are
///   written again and synced before recovery checks them. The disk then has what the checksums were compared with.
package struct AbandonedLog: Sendable {
    /// Everything below was durable before the failure.
    package let durableEnd: Offset
    /// If the reopened log ends below this offset, it may lack committed records.
    package let requiredEnd: Offset
    var keepsUnsynced: Bool
    /// The bytes of each segment that no successful sync has covered.
    fileprivate let unsynced: [(segment: SegmentName, bytes: Range<Int>)]

    /// Writes the unsynced bytes that are to be kept again, in place, and syncs them.
    func rewriteKeptRecords(in directory: String, _ fileSystem: any FileSystem) throws(LogError) {
        guard keepsUnsynced else { return }
        try io { () throws(FileError) in
            for (segment, bytes) in unsynced {
                let path = "\(directory)/\(segment.log)"
                // Recovery judges a segment that is missing or shorter.
                guard try fileSystem.size(of: path) != nil else { continue }
                let file = try fileSystem.open(path, .readWrite)
                for start in stride(from: bytes.lowerBound, to: bytes.upperBound, by: 1 << 20) {
                    var piece = [UInt8](repeating: 0, count: min(1 << 20, bytes.upperBound - start))
                    let count = try file.read(intoArray: &piece, at: start)
                    try file.write(array: Array(piece[..<count]), at: start)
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
        defer { refusal = .closed }
        // A damaged log may end before its files do, and only its repair may truncate it.
        let isDamaged = if case .damaged? = refusal { true } else { false }
        return AbandonedLog(
            durableEnd: durableOffset, requiredEnd: keepsUnsynced ? logEndOffset : durableOffset,
            keepsUnsynced: keepsUnsynced || isDamaged,
            unsynced: segments.filter { $0.durableSize < $0.size }.map {
                (segment: $0.name, bytes: $0.durableSize..<$0.size)
            })
    }
}
