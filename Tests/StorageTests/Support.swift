import Essentials
import Glibc
import NIOCore
import Records
import Storage
import Synchronization
import Testing

/// A directory for one test, removed afterwards.
final class TemporaryDirectory {
    let path: String

    init() throws {
        let name = String(UInt64.random(in: .min ... .max), radix: 36)
        path = "/tmp/millrace-storage-\(getpid())-\(name)"
        try LocalFileSystem().makeDirectories(path)
    }

    deinit {
        try? LocalFileSystem().removeRecursively(path)
    }

    /// The bytes of a file in it.
    func bytes(_ name: String) throws -> [UInt8] {
        try #require(try LocalFileSystem().readFile("\(path)/\(name)"))
    }

    func write(_ bytes: [UInt8], to name: String) throws {
        let file = try LocalFileSystem().open("\(path)/\(name)", .create)
        try bytes.withUnsafeBytes { try file.write($0, at: 0) }
    }

    func remove(_ name: String) throws {
        try LocalFileSystem().remove("\(path)/\(name)")
    }

    func names() throws -> [String] {
        try LocalFileSystem().contents(of: path)
    }

    /// Copies the directory, as a crash that loses nothing would leave it.
    func copy() throws -> TemporaryDirectory {
        let copy = try TemporaryDirectory()
        try Self.copy(from: path, to: copy.path)
        return copy
    }

    private static func copy(from old: String, to new: String) throws {
        let disk = LocalFileSystem()
        for name in try disk.contents(of: old) {
            if try disk.isDirectory("\(old)/\(name)") {
                try disk.makeDirectory("\(new)/\(name)")
                try copy(from: "\(old)/\(name)", to: "\(new)/\(name)")
            } else {
                let bytes = try #require(try disk.readFile("\(old)/\(name)"))
                let file = try disk.open("\(new)/\(name)", .create)
                try bytes.withUnsafeBytes { try file.write($0, at: 0) }
            }
        }
    }
}

/// A batch of `count` records whose `size`-byte values contain the record's number.
func makeBatch(
    _ count: Int = 1, size: Int = 20, timestamp: Int64 = 1_000, from number: Int = 0
) -> ByteBuffer {
    var builder = RecordBatchBuilder()
    for index in 0..<count {
        let text = "record \(number + index) "
        builder.append(
            key: nil,
            value: Array(text.utf8)
                + [UInt8](repeating: 0x2e, count: max(0, size - text.utf8.count)),
            timestamp: timestamp + Int64(index))
    }
    return builder.finish()
}

extension Log {
    /// Appends a batch of so many records as the leader of `epoch`.
    @discardableResult
    func append(
        _ count: Int = 1, size: Int = 20, epoch: LeaderEpoch = 0, timestamp: Int64 = 1_000
    ) throws -> Range<Offset> {
        let batch = makeBatch(
            count, size: size, timestamp: timestamp, from: Int(logEndOffset.rawValue))
        let headers = try RecordBatches.validateForAppend(batch, maxBatchBytes: 1 << 30)
        return try appendAsLeader(batch, headers: headers, leaderEpoch: epoch)
    }

    /// Every record from `start` on, as text; each read returns at most `maxBytes`.
    func texts(from start: Offset? = nil, maxBytes: Int = 1 << 20) throws -> [Offset: String] {
        var texts: [Offset: String] = [:]
        var offset = start ?? logStartOffset
        while offset < logEndOffset {
            let bytes = try read(from: offset, below: logEndOffset, maxBytes: maxBytes)
            var reader = RecordReader(bytes)
            while let record = try reader.next() {
                texts[record.offset] = record.value.map { String(buffer: $0) }
            }
            offset = try #require(reader.nextOffset)
        }
        return texts
    }

    /// Whether every record's value matches its offset, from the log start to the log end.
    func isWhole(maxBytes: Int = 1 << 20) throws -> Bool {
        let texts = try texts(maxBytes: maxBytes)
        var offset = logStartOffset
        while offset < logEndOffset {
            guard texts[offset]?.hasPrefix("record \(offset) ") ?? false else { return false }
            offset += 1
        }
        return true
    }
}

/// A small segment size, and nothing in memory, so that files are what is tested.
func smallSegments(_ bytes: Int = 1_000) -> LogConfig {
    var config = LogConfig()
    config.segmentBytes = bytes
    config.indexIntervalBytes = 200
    config.tailCacheBytes = 0
    return config
}
