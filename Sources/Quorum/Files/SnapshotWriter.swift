import Essentials
import NIOCore
package import Raft
import Records
package import Storage

/// Writes a metadata snapshot as record batches in Kafka's layout (KIP-630).
///
/// The file has a header, the voters, data batches and a footer. Offsets are contiguous from 0, so that a missing batch
/// is detected. It is written under a temporary name and renamed once durable (R21). The same state produces the same
/// bytes on every node (R20).
///
/// Not thread-safe; only one batch is in memory.
package struct SnapshotWriter {
    /// The size at which a batch is flushed.
    private static let batchBytes = 256 << 10

    package let id: SnapshotID
    private let folder: String
    private let timestamp: Int64
    private let fileSystem: any FileSystem
    private let file: any File
    private var batch = RecordBatchBuilder()
    private var nextOffset: Offset = 0
    /// The bytes written.
    package private(set) var size = 0

    /// Starts a snapshot in the metadata log's folder.
    ///
    /// - Parameters:
    ///   - voters: the voter set at the end offset; `nil` if the log had none.
    ///   - timestamp: the append time of the last contained record, in milliseconds since 1970.
    package init(
        _ id: SnapshotID, in folder: String, voters: VoterSet?, timestamp: Int64,
        fileSystem: any FileSystem = .local
    ) throws(QuorumError) {
        self.id = id
        self.folder = folder
        self.timestamp = timestamp
        self.fileSystem = fileSystem
        do throws(FileError) {
            try fileSystem.makeDirectories(folder)
            file = try fileSystem.open("\(folder)/\(SnapshotFile.partName(of: id))", .create)
        } catch {
            throw .storage(.io(error))
        }
        do throws(QuorumError) {
            try write(ControlRecord.snapshotHeader(lastContainedTimestamp: timestamp))
            if let voters { try write(ControlRecord.voters(voters)) }
        } catch {
            abandon()
            throw error
        }
    }

    package mutating func append(_ record: [UInt8]) throws(QuorumError) {
        if batch.recordCount > 0, batch.byteCount + record.count > Self.batchBytes {
            try flush()
        }
        batch.append(key: [UInt8]?.none, value: record, timestamp: timestamp)
    }

    /// Writes the footer, syncs the file and renames it to its final name.
    package mutating func finish() throws(QuorumError) {
        try flush()
        try write(ControlRecord.snapshotFooter)
        do throws(FileError) {
            try file.sync()
            try SnapshotWriter.publish(id, in: folder, fileSystem)
        } catch {
            throw .storage(.io(error))
        }
    }

    /// Deletes the partial file.
    package func abandon() {
        try? fileSystem.remove("\(folder)/\(SnapshotFile.partName(of: id))")
    }

    /// Renames a complete, synced snapshot to its final name.
    static func publish(
        _ id: SnapshotID, in folder: String, _ fileSystem: any FileSystem
    ) throws(FileError) {
        try fileSystem.rename(
            "\(folder)/\(SnapshotFile.partName(of: id))",
            to: "\(folder)/\(SnapshotFile.name(of: id))")
        try fileSystem.syncDirectory(folder)
    }

    private mutating func write(_ record: ControlRecord) throws(QuorumError) {
        var control = record.batch(timestamp: timestamp)
        try write(control.finish(baseOffset: nextOffset, leaderEpoch: id.epoch), recordCount: 1)
    }

    private mutating func flush() throws(QuorumError) {
        guard !batch.isEmpty else { return }
        let count = batch.recordCount
        try write(
            batch.finish(baseOffset: nextOffset, leaderEpoch: id.epoch), recordCount: count)
    }

    private mutating func write(_ bytes: ByteBuffer, recordCount: Int) throws(QuorumError) {
        do throws(FileError) {
            try file.write(bytes, at: size)
        } catch {
            throw .storage(.io(error))
        }
        size += bytes.readableBytes
        nextOffset += Int64(recordCount)
    }
}

/// The snapshot written by formatting: the initial voters and records of a new cluster.
///
/// Its end offset is 0, so it covers no records and is never served. The first leader writes its contents to the log.
package enum BootstrapSnapshot {
    package static let id = SnapshotID(endOffset: 0, epoch: 0)

    /// Writes the snapshot into a metadata log directory that holds no metadata yet.
    ///
    /// - Parameters:
    ///   - voters: `nil` for a controller that joins a quorum later.
    ///   - timestamp: now, in milliseconds since 1970.
    package static func write(
        to metadataDirectory: String, voters: VoterSet?, records: [[UInt8]], timestamp: Int64 = 0,
        fileSystem: any FileSystem = .local
    ) throws(QuorumError) {
        var writer = try SnapshotWriter(
            id, in: "\(metadataDirectory)/\(LogDirectory.metadataFolder)", voters: voters,
            timestamp: timestamp, fileSystem: fileSystem)
        do throws(QuorumError) {
            for record in records { try writer.append(record) }
            try writer.finish()
        } catch {
            writer.abandon()
            throw error
        }
    }
}
