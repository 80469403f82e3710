package import Essentials
import NIOCore
package import Raft
import Records
package import Storage

/// A record of the metadata log or a snapshot, for inspection.
package struct MetadataLogEntry: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        /// The bytes of a metadata record.
        case record([UInt8])
        /// A control record's type name, and its fields as JSON.
        case control(type: String, json: String)
    }

    package var offset: Offset
    /// The base offset of its batch, whose records were committed atomically.
    package var batchOffset: Offset
    package var epoch: LeaderEpoch
    /// In milliseconds since 1970.
    package var timestamp: Int64
    package var content: Content
}

/// Reads a metadata log segment or snapshot offline, one batch at a time, and verifies the checksums.
package struct MetadataLogReader {
    package let path: String
    /// The snapshot's end and epoch; `nil` for a segment.
    package let snapshot: SnapshotID?
    private var file: BatchFile
    private var nextOffset: Offset
    private var entries: ArraySlice<MetadataLogEntry> = []
    private var hasFooter = false

    /// - Throws: `QuorumError.unreadable` if the name is not that of a segment or snapshot.
    package init(path: String, fileSystem: any FileSystem = .local) throws(QuorumError) {
        self.path = path
        let name = path.split(separator: "/").last ?? ""
        snapshot = SnapshotFile.id(named: name)
        if snapshot != nil {
            nextOffset = 0
        } else if let base = Self.segmentBase(name) {
            nextOffset = base
        } else {
            throw .unreadable(
                path: path,
                reason: "a segment must be named <20 digits>.log, a snapshot "
                    + "<20 digits>-<10 digits>\(SnapshotFile.suffix)")
        }
        do throws(FileError) {
            guard try fileSystem.size(of: path) != nil else {
                throw FileError(.open, path, code: 2)
            }
            file = try BatchFile(path: path, fileSystem: fileSystem)
        } catch {
            throw .unreadable(path: path, reason: "\(error)")
        }
    }

    /// Whether the file is named like a segment or a snapshot.
    package static func canRead(_ path: String) -> Bool {
        let name = path.split(separator: "/").last ?? ""
        return SnapshotFile.id(named: name) != nil || segmentBase(name) != nil
    }

    private static func segmentBase(_ name: some StringProtocol) -> Offset? {
        let digits = name.dropLast(4)
        guard name.hasSuffix(".log"), digits.utf8.count == 20,
            digits.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let base = Int64(digits)
        else { return nil }
        return Offset(base)
    }

    /// Returns the next record; `nil` at the end of the file.
    ///
    /// - Throws: `QuorumError.unreadable`, with the byte position of the corruption; earlier records are valid.
    package mutating func next() throws(QuorumError) -> MetadataLogEntry? {
        while true {
            if let entry = entries.popFirst() { return entry }
            guard let (header, bytes) = try nextBatch() else {
                guard snapshot == nil || hasFooter else {
                    throw unreadable("the snapshot is incomplete: its footer is missing")
                }
                return nil
            }
            guard header.baseOffset == nextOffset else {
                throw unreadable(
                    "a batch begins at offset \(header.baseOffset) instead of \(nextOffset)")
            }
            nextOffset = header.nextOffset
            do throws(QuorumRecordError) {
                entries = try MetadataLogEntry.all(in: bytes, of: header)[...]
            } catch {
                throw unreadable(error.reason)
            }
            if let last = entries.last, case .control(let type, _) = last.content {
                hasFooter = type == ControlRecord.snapshotFooter.typeName
            }
        }
    }

    private mutating func nextBatch() throws(QuorumError) -> (RecordBatchHeader, ByteBuffer)? {
        do throws(BatchFile.Failure) {
            return try file.next()
        } catch {
            switch error {
            case .file(let error): throw unreadable("\(error)")
            case .corrupt(let error, let position):
                throw unreadable("from byte \(position) on: \(error)")
            }
        }
    }

    private func unreadable(_ reason: String) -> QuorumError {
        .unreadable(path: path, reason: reason)
    }
}

extension MetadataLogEntry {
    /// Returns the records of one batch, including control records.
    static func all(
        in batch: ByteBuffer, of header: RecordBatchHeader
    ) throws(QuorumRecordError) -> [MetadataLogEntry] {
        var entries: [MetadataLogEntry] = []
        do throws(RecordError) {
            var reader = RecordReader(batch, includesControlBatches: true, checksCRC: false)
            while let record = try reader.next() {
                entries.append(
                    MetadataLogEntry(
                        offset: record.offset, batchOffset: header.baseOffset,
                        epoch: header.leaderEpoch, timestamp: record.timestamp,
                        content: try content(of: record, isControl: header.isControl)))
            }
        } catch {
            throw QuorumRecordError(reason: "\(error)")
        }
        return entries
    }

    private static func content(
        of record: Record, isControl: Bool
    ) throws(RecordError) -> Content {
        guard isControl else {
            return .record(record.value.map { Array($0.readableBytesView) } ?? [])
        }
        do throws(ControlRecord.Malformed) {
            let control = try ControlRecord(key: record.key, value: record.value)
            return .control(type: control.typeName, json: control.json)
        } catch {
            throw .invalidHeader(error.description)
        }
    }
}
