import Essentials
import NIOCore
package import Raft
import Records
package import Storage

/// Reads a snapshot from its header to its footer, one batch in memory at a time.
///
/// It rejects a checksum mismatch, an offset gap, trailing bytes and a missing footer. The records may be used only
/// after `next` has returned `nil` (R21).
package struct SnapshotReader: Sendable {
    package let path: String
    package let id: SnapshotID
    /// The voter set at the snapshot's end offset.
    package private(set) var voters: VoterSet?
    /// When the last record it replaces was appended, in milliseconds since 1970.
    package private(set) var lastContainedTimestamp: Int64 = -1

    private var file: BatchFile
    private var nextOffset: Offset = 0
    private var records: RecordReader?
    private var isFinished = false

    /// Opens a snapshot and reads its leading control records.
    package init(
        path: String, fileSystem: any FileSystem = .local
    ) throws(QuorumError) {
        let name = path.split(separator: "/").last ?? ""
        guard let id = SnapshotFile.id(named: name) else {
            throw .corruptSnapshot(
                path: path,
                reason: "snapshots are named by 20 digits, a dash, 10 digits and "
                    + SnapshotFile.suffix)
        }
        try self.init(id, path: path, fileSystem: fileSystem)
    }

    /// Opens a file as the snapshot `id`, regardless of its name.
    init(_ id: SnapshotID, path: String, fileSystem: any FileSystem) throws(QuorumError) {
        self.path = path
        self.id = id
        do throws(FileError) {
            file = try BatchFile(path: path, fileSystem: fileSystem)
        } catch {
            throw .storage(.io(error))
        }
        guard let first = try nextControlRecords(),
            case .snapshotHeader(let timestamp)? = first.first
        else {
            throw corruptionError("it does not begin with a snapshot header")
        }
        lastContainedTimestamp = timestamp
        var rest = first.dropFirst()
        while true {
            for record in rest {
                switch record {
                case .voters(let set): voters = set
                case .snapshotFooter: isFinished = true
                case .other: break
                case .snapshotHeader, .leaderChange:
                    throw corruptionError("a \(record.typeName) record is out of place")
                }
            }
            if isFinished || records != nil { break }
            guard let more = try nextControlRecords() else { break }
            rest = more[...]
        }
        if isFinished { try checkEnd() }
    }

    /// The next record; `nil` once the footer was found at the end of the file.
    package mutating func next() throws(QuorumError) -> [UInt8]? {
        while !isFinished {
            if let record = try nextOfBatch() {
                return record.value.map { Array($0.readableBytesView) } ?? []
            }
            records = nil
            guard let control = try nextControlRecords() else { continue }
            guard control == [.snapshotFooter] else {
                throw corruptionError(
                    "a \(control.first?.typeName ?? "control") record is out of place")
            }
            isFinished = true
            try checkEnd()
        }
        return nil
    }

    /// Reads the rest of the snapshot, and throws unless it is complete and valid.
    package mutating func finish() throws(QuorumError) {
        while try next() != nil {}
    }

    private mutating func nextOfBatch() throws(QuorumError) -> Record? {
        do throws(RecordError) {
            return try records?.next()
        } catch {
            throw corruptionError("\(error)")
        }
    }

    /// Reads the next batch and returns its control records; `nil` for a data batch, which `records` then reads.
    private mutating func nextControlRecords() throws(QuorumError) -> [ControlRecord]? {
        guard let (header, bytes) = try nextBatch() else {
            throw corruptionError("it ends at byte \(file.position) without a footer")
        }
        guard header.baseOffset == nextOffset else {
            throw corruptionError("a batch begins at \(header.baseOffset) instead of \(nextOffset)")
        }
        nextOffset = header.nextOffset
        guard header.isControl else {
            records = RecordReader(bytes, checksCRC: false)
            return nil
        }
        do throws(QuorumRecordError) {
            return try ControlRecord.all(in: bytes)
        } catch {
            throw corruptionError(error.reason)
        }
    }

    private mutating func nextBatch() throws(QuorumError) -> (RecordBatchHeader, ByteBuffer)? {
        do throws(BatchFile.Failure) {
            return try file.next()
        } catch {
            switch error {
            case .file(let error): throw .storage(.io(error))
            case .corrupt(let error, let position):
                throw corruptionError("at byte \(position): \(error)")
            }
        }
    }

    private mutating func checkEnd() throws(QuorumError) {
        guard file.position == file.size else {
            throw corruptionError("bytes follow its footer")
        }
    }

    private func corruptionError(_ reason: String) -> QuorumError {
        .corruptSnapshot(path: path, reason: reason)
    }
}
