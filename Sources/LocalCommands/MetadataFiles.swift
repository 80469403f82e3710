import CommandSupport
import Essentials
import Metadata
import Millrace
import Quorum
import Raft
import Storage

/// Reads metadata log files offline.
enum MetadataFiles {
    /// Returns the metadata at `path` in a snapshot, and the snapshot's end offset.
    static func content(
        at path: String, inSnapshot file: String
    ) throws -> (content: MetadataEntry.Content, end: Int64) {
        var reader = try SnapshotReader(path: file)
        var builder = MetadataImageBuilder()
        do {
            while let record = try reader.next() {
                try builder.add(MetadataRecord(decoding: record))
            }
        } catch let error as MetadataError {
            throw CommandFailure(
                "\(file) contains an invalid record (\(error)); was it written by a newer "
                    + "release?")
        }
        let image = builder.finish(endOffset: reader.id.endOffset, epoch: reader.id.epoch)
        do throws(MetadataPathError) {
            let content: MetadataEntry.Content =
                switch try MetadataTree(image).node(at: path) {
                case .directory(let names): .directory(names)
                case .value(let json): .value(json)
                }
            return (content, reader.id.endOffset.rawValue)
        } catch {
            throw CommandFailure(error.message)
        }
    }

    /// Returns the segments and snapshots at `paths`, expanding directories in sorted order.
    ///
    /// Other files in a directory are skipped. Other files that are named explicitly are returned in `others`.
    static func logFiles(
        in paths: [String]
    ) throws -> (files: [String], others: [String]) {
        let fileSystem: any FileSystem = .local
        var (files, others): ([String], [String]) = ([], [])
        for path in paths {
            guard try fileSystem.isDirectory(path) || fileSystem.size(of: path) != nil else {
                throw CommandFailure("no such file or directory: \(path)")
            }
            if try fileSystem.isDirectory(path) {
                files += try fileSystem.contents(of: path).sorted().map { "\(path)/\($0)" }
                    .filter(MetadataLogReader.canRead)
            } else if MetadataLogReader.canRead(path) {
                files.append(path)
            } else {
                others.append(path)
            }
        }
        return (files, others)
    }

    /// Calls `body` for each record of a segment or snapshot from `offset` on, until it returns `false`.
    ///
    /// - Throws: At the first invalid record, after all earlier records have been passed to `body`.
    static func read(
        _ file: String, from offset: Int64, _ body: (DumpedRecord) throws -> Bool
    ) throws {
        var reader = try MetadataLogReader(path: file)
        while let entry = try reader.next() {
            guard entry.offset.rawValue >= offset else { continue }
            var record = DumpedRecord(
                offset: entry.offset.rawValue, epoch: entry.epoch.rawValue,
                timestamp: entry.timestamp, type: "", value: "")
            switch entry.content {
            case .control(let type, let json):
                record.type = type
                record.value = json
            case .record(let bytes):
                let decoded: MetadataRecord
                do throws(MetadataError) {
                    decoded = try MetadataRecord(decoding: bytes)
                } catch {
                    throw CommandFailure(
                        "\(file): the record at offset \(entry.offset) is invalid (\(error)); "
                            + "was it written by a newer release?")
                }
                record.type = decoded.typeName
                record.value = decoded.json
            }
            guard try body(record) else { return }
        }
    }
}
