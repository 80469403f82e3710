import Essentials
import NIOCore
import Raft
import Storage
import Synchronization

/// The checkpoint of the metadata log end that a controller last acknowledged as durable (R11).
///
/// A log that lost its tail, to a bad block or a careless copy, looks like one that never had it. The checkpoint
/// reveals the loss, so that the controller does not vote for a candidate that lacks those records.
///
/// It is written after each flush, before the flush is acknowledged. It is synced only before a truncation, so after a
/// power failure it may be behind the log, but never ahead.
final class AcknowledgedEnd: Sendable {
    static let fileName = "acknowledged-metadata"

    private struct State {
        /// Incremented by each `restart`, so that a flush that started earlier cannot raise the checkpoint.
        var generation = 0
        var checkpointed: EpochEnd?
    }

    private let file: any File
    // Locked, because the flusher records flushes and the event loop records truncations.
    private let state = Mutex(State())

    /// - Throws: if the file cannot be created, for example on a full disk.
    init(in directory: String, _ fileSystem: any FileSystem) throws(FileError) {
        let path = "\(directory)/\(Self.fileName)"
        if try fileSystem.size(of: path) != nil {
            file = try fileSystem.open(path, .readWrite)
        } else {
            file = try fileSystem.open(path, .create)
            try fileSystem.syncDirectory(directory)
        }
    }

    /// Reads the checkpoint; `nil` if it is missing or invalid.
    static func read(
        from directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> EpochEnd? {
        guard let bytes = try fileSystem.readFile("\(directory)/\(fileName)", limit: 4_096),
            let lines = CheckpointText.lines(of: bytes, version: 0), lines.count == 1,
            lines[0].count == 2, let epoch = Int32(lines[0][0]), epoch >= 0,
            let offset = Int64(lines[0][1]), offset > 0
        else { return nil }
        return EpochEnd(epoch: LeaderEpoch(epoch), endOffset: Offset(offset))
    }

    var generation: Int { state.withLock { $0.generation } }

    /// Records that the log is durable up to `end`, unless `generation` is stale.
    func raise(to end: EpochEnd, generation: Int) {
        state.withLock { state in
            guard state.generation == generation, end.endOffset > state.checkpointed?.endOffset ?? 0
            else {
                return
            }
            // Without the checkpoint a later loss may go undetected, which is no reason to stop now.
            guard (try? write(end)) != nil else { return }
            state.checkpointed = end
        }
    }

    /// Durably sets the checkpoint to `end`, even if that lowers it.
    func restart(at end: EpochEnd) throws(FileError) {
        try state.withLock { state throws(FileError) in
            state.generation += 1
            state.checkpointed = nil
            try write(end)
            try file.syncData()
            state.checkpointed = end
        }
    }

    /// Writes a fixed-width line, so that each write fully overwrites the previous one.
    private func write(_ end: EpochEnd) throws(FileError) {
        let epoch = String(max(0, end.epoch.rawValue))
        let offset = String(end.endOffset.rawValue)
        let line =
            String(repeating: "0", count: max(0, 10 - epoch.count)) + epoch + " "
            + String(repeating: "0", count: max(0, 20 - offset.count)) + offset
        try file.write(ByteBuffer(bytes: CheckpointText.encode([line], version: 0)), at: 0)
    }
}
