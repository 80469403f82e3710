import Essentials
import Foundation
import NIOCore
import Records
import Storage
import Synchronization
import TestSupport
import Testing

@testable import Journal

/// An open log directory with its journal and flusher, as a broker has them.
final class JournaledDirectory {
    static let capacity = 64 << 10

    let directory: LogDirectory
    let flusher: LogFlusher
    let journal: Journal?
    let replay: JournalReplay

    /// - Parameter usesVolume: whether the flusher may sync the whole volume, which would hide a missing sync.
    init(
        on disk: any FileSystem, at path: String = "/data", capacity: Int = capacity,
        usesVolume: Bool = false
    ) throws {
        let directory = try LogDirectory.open(path, fileSystem: disk)
        try directory.reconcileCheckpoints()
        let flusher = LogFlusher(volume: usesVolume ? try disk.volume(of: path) : nil, threads: 4)
        do {
            (journal, replay) = try Journal.open(
                in: directory, maxBytes: capacity, flusher: flusher)
        } catch {
            flusher.stop()
            throw error
        }
        self.directory = directory
        self.flusher = flusher
    }

    deinit { kill() }

    /// Creates a log with the record "first", synced in place, so that the next small flush goes to the journal.
    func create(_ name: String = "t-0", config: LogConfig = .uncached) throws -> Log {
        let log = try directory.createLog(
            try #require(PartitionFolder(name)), topicID: .random(), config: config)
        try log.append("first")
        try log.flush()
        return log
    }

    /// Opens a log, which must not be corrupt.
    func open(_ name: String = "t-0", options: RecoveryOptions = RecoveryOptions()) throws -> Log {
        let (log, report) = try directory.openLog(name, config: .uncached, options: options)
        #expect(!report.isCorrupt, "\(name): \(report.outcome)")
        return log
    }

    /// Submits the flushes of `logs` together.
    func submit(_ logs: [Log]) -> [PendingFlush] {
        let pending = logs.map { PendingFlush($0) }
        let flushes = pending.map { ($0.ticket, $0.completion) }
        if let journal { journal.submit(flushes) } else { flusher.submit(flushes) }
        return pending
    }

    func submit(_ log: Log) -> PendingFlush { submit([log])[0] }

    /// Appends each value, and waits until it is acknowledged.
    func commit(_ values: String..., to log: Log) throws {
        for value in values {
            try log.append(value)
            try submit(log).wait()
        }
    }

    /// Completes the submitted flushes and empties the journal.
    func stop() {
        journal?.stop()
        flusher.stop()
    }

    /// Stops the threads without a last checkpoint, and releases the directory.
    func kill() {
        directory.health.fail("killed")
        stop()
        _ = try? directory.close(clean: false)
    }

    /// Cuts the power, and turns it on again once the threads have stopped.
    func losePower(_ disk: SimulatedDisk) {
        disk.cutPower()
        kill()
        disk.restart()
    }
}

/// A submitted flush.
final class PendingFlush: Sendable {
    let log: Log
    let ticket: FlushTicket
    private let result = Mutex<Result<Void, LogError>?>(nil)
    private let done = DispatchGroup()

    init(_ log: Log) {
        self.log = log
        ticket = log.prepareFlush()
        done.enter()
    }

    var completion: LogFlusher.Completion {
        { [self] outcome in
            result.withLock { $0 = outcome }
            done.leave()
        }
    }

    var isComplete: Bool { result.withLock { $0 != nil } }

    /// Waits for the result, and completes the flush in its log.
    func wait() throws {
        _ = done.wait(timeout: .now() + 60)
        try #require(result.withLock { $0 }, "the flush hangs").get()
        log.completeFlush(ticket)
    }
}

/// A directory on the local disk, removed afterwards.
final class TemporaryDirectory {
    let path = "/tmp/millrace-journal-\(getpid())-\(UInt64.random(in: .min ... .max))"

    deinit { try? LocalFileSystem().removeRecursively(path) }
}

/// Seeds for a test of one power loss, among them some that lose every unsynced write and some that keep all.
let powerLossSeeds: Range<UInt64> = 0..<8

let journalPath = "/data/\(JournalFile.name)"

func segmentPath(_ folder: String = "t-0", _ baseOffset: Offset = 0) -> String {
    "/data/\(folder)/\(SegmentName(baseOffset).log)"
}

extension SimulatedDisk {
    /// Fails every call from now on, until `restart`.
    func cutPower() {
        failPower(after: 0)
        try? remove("/none")
    }

    /// Durably truncates a file, which stands for a power loss that keeps nothing after `size`.
    func truncate(_ path: String, to size: Int) throws {
        let file = try open(path, .readWrite)
        try file.truncate(to: size)
        try file.sync()
    }

    func journalHeader() throws -> JournalHeader {
        try #require(JournalHeader.newest(in: try readFile(journalPath) ?? []))
    }
}

extension FaultyDisk.Call {
    var isSegmentSync: Bool { operation == "sync" && isOfLogFile }
}

extension LogConfig {
    /// Nothing is kept in memory, so that the files are what is tested.
    static var uncached: LogConfig {
        var config = LogConfig()
        config.tailCacheBytes = 0
        return config
    }
}

/// A batch of one record.
func makeBatch(_ value: ByteBuffer, key: String = "key") -> ByteBuffer {
    var builder = RecordBatchBuilder()
    builder.append(key: ByteBuffer(string: key), value: value, timestamp: 1_000)
    return builder.finish()
}

extension Log {
    func append(batches: ByteBuffer) throws {
        try appendAsLeader(batches, headers: try RecordBatches.headers(of: batches), leaderEpoch: 0)
    }

    func append(_ value: String, key: String = "key") throws {
        try append(batches: makeBatch(ByteBuffer(string: value), key: key))
    }

    /// The value of every record.
    func records() throws -> [Offset: String] {
        var records: [Offset: String] = [:]
        var offset = logStartOffset
        while offset < logEndOffset {
            var reader = RecordReader(
                try read(from: offset, below: logEndOffset, maxBytes: 1 << 20))
            while let record = try reader.next() {
                records[record.offset] = record.value.map { String(buffer: $0) }
            }
            offset = try #require(reader.nextOffset)
        }
        return records
    }

    /// The values in offset order.
    func values() throws -> [String] { try records().sorted { $0.key < $1.key }.map(\.value) }

    /// Compacts the durable, sealed segments as a broker does.
    func compact() throws {
        let snapshot = compactionSnapshot(below: durableOffset)
        var options = CompactionOptions(now: 10_000)
        options.offsetMapBytes = 16 << 10
        var compaction = try LogCompaction(snapshot, policy: CompactionPolicy(), options: options)
        guard try compaction.prepare() else { return }
        while let segment = try compaction.next() {
            let retired = try #require(try install(segment))
            try segment.finalizeSwap()
            try retired.remove()
        }
        if try compaction.finish() { markCompacted(to: compaction.endOffset, snapshot) }
    }
}
