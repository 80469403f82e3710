import Essentials
import SimulationSupport
import Storage
import TestSupport
import Testing

@testable import Journal

/// What one log may and must hold after a crash.
private struct LogModel {
    /// The records that were appended and not certainly removed; no others may appear (S19).
    var records: [Offset: String] = [:]
    /// The records below were acknowledged, and must survive (S18).
    var durableEnd: Offset = 0
    /// The records that an operation in progress may remove.
    var removable: Set<Offset> = []

    /// A record's key is the first character of its value.
    var superseded: Set<Offset> {
        var latest: [Character?: Offset] = [:]
        for (offset, value) in records where offset < durableEnd {
            latest[value.first] = max(offset, latest[value.first] ?? 0)
        }
        return Set(records.filter { $0.key < latest[$0.value.first] ?? 0 }.keys)
    }
}

/// Drives the logs of one directory through random operations and crashes.
///
/// The seed fixes the random choices but not the interleaving of the journal's threads, so a run may not repeat.
private final class JournalRun {
    private static let names = ["a-0", "a-1", "b-0"]

    private let seed: UInt64
    private let disk: SimulatedDisk
    private var generator: SeededGenerator
    private var config = LogConfig.uncached
    private var opened: JournaledDirectory?
    private var logs: [String: Log] = [:]
    private var models: [String: LogModel] = [:]
    private var pending: [(name: String, flush: PendingFlush)] = []
    private var counter = 0
    private(set) var replayedBytes = 0

    init(seed: UInt64) {
        self.seed = seed
        disk = SimulatedDisk(seed: seed ^ 0xd15c)
        generator = SeededGenerator(seed: seed)
        config.segmentBytes = seed.isMultiple(of: 2) ? 1_500 : 30_000
        // The journal copies batches from the tail cache if they are still there.
        config.tailCacheBytes = [0, 300, 1 << 20][random(0..<3)]
    }

    private func random(_ range: Range<Int>) -> Int { Int.random(in: range, using: &generator) }

    /// Runs `body`, which may fail only because the power has.
    private func untilPowerLoss(_ body: () throws -> Void) throws {
        do {
            try body()
        } catch let error where error is LogError || error is FileError {
            try #require(disk.isDown, "seed \(seed): \(error)")
        }
    }

    func run() throws {
        for _ in 0..<5 {
            // A power loss during the replay or the recovery.
            while random(0..<3) == 0 {
                disk.failPower(after: random(0..<14))
                try untilPowerLoss(start)
                try crash(losingPower: true)
            }
            try start()
            if random(0..<2) == 0 { disk.failPower(after: random(0..<250)) }
            try untilPowerLoss { for _ in 0..<random(1..<90) { try step() } }
            try crash(losingPower: random(0..<4) > 0)
        }
        try start()
        opened = nil
    }

    private func crash(losingPower: Bool) throws {
        if losingPower { disk.cutPower() }
        opened?.kill()
        for (name, flush) in pending {
            try #require(flush.isComplete, "seed \(seed): a flush was dropped")
            try? acknowledge(flush, of: name)
        }
        (opened, logs, pending) = (nil, [:], [])
        disk.failPower(after: nil)
        if disk.isDown { disk.restart() } else { disk.restartProcess() }
    }

    /// Opens the directory, and compares every log with its model.
    private func start() throws {
        let opened = try JournaledDirectory(on: disk, usesVolume: seed.isMultiple(of: 3))
        self.opened = opened
        replayedBytes += opened.replay.replayedBytes
        try #require(opened.replay.corruption == nil, "seed \(seed)")
        try #require(opened.replay.mismatchedSegments == [], "seed \(seed)")
        let folders = try opened.directory.partitionFolders().map(\.name)
        for name in Self.names {
            if folders.contains(name) {
                let (log, report) = try opened.directory.openLog(name, config: config)
                try #require(disk.isDown || !report.isCorrupt, "seed \(seed): \(name) \(report)")
                try log.flush()
                logs[name] = log
            } else {
                try create(name, in: opened)
            }
            try check(name)
        }
    }

    private func create(_ name: String, in opened: JournaledDirectory) throws {
        logs[name] = try opened.directory.createLog(
            try #require(PartitionFolder(name)), topicID: .random(), config: config)
    }

    private func check(_ name: String) throws {
        let log = try #require(logs[name])
        let (found, model) = (try log.records(), models[name, default: LogModel()])
        let revived = found.filter { model.records[$0.key] != $0.value }.keys.sorted()
        try #require(revived == [], "seed \(seed): \(name) has records that were removed")
        let lost = model.records.keys.filter {
            $0 < model.durableEnd && !model.removable.contains($0) && found[$0] == nil
        }
        try #require(lost.sorted() == [], "seed \(seed): \(name) has lost acknowledged records")
        models[name] = LogModel(records: found, durableEnd: log.durableOffset)
    }

    // MARK: Operations

    private func step() throws {
        let name = Self.names[random(0..<Self.names.count)]
        let (opened, log) = (try #require(opened), try #require(logs[name]))
        let offset =
            log.logStartOffset + Int64(random(0..<Int(log.logEndOffset - log.logStartOffset) + 1))
        switch random(0..<100) {
        case 0..<8: try append(to: name)
        case 8..<11:
            try remove(from: name, where: { $0 >= offset }) { try log.truncate(to: offset) }
        case 11:
            // Often at the base offset of a segment that the journal has appends for.
            let start = random(0..<2) == 0 ? log.logStartOffset : log.logEndOffset + 3
            try remove(from: name, where: { _ in true }) {
                try log.truncateFully(andStartAt: start)
            }
        case 12..<14:
            try remove(from: name, where: { _ in true }) { _ = try opened.directory.deleteLog(log) }
            try create(name, in: opened)
            models[name] = LogModel()
        case 14..<16:
            let start = max(log.logStartOffset, min(offset, log.durableOffset))
            try remove(from: name, where: { $0 < start }) { try log.advanceLogStart(to: start) }
        case 16..<20:
            let superseded = models[name]?.superseded ?? []
            models[name]?.removable = superseded
            try log.compact()
            try check(name)
        case 20..<23: try log.roll()
        case 23..<26:
            try opened.directory.checkpoint(
                logs.compactMapValues { $0.checkpoint(highWatermark: $0.logEndOffset) })
        default:
            let names = Self.names.filter { $0 == name || random(0..<3) == 0 }
            for name in names { try append(to: name) }
            pending += zip(names, opened.submit(names.compactMap { logs[$0] })).map { ($0, $1) }
            // Otherwise the flushes stay in flight during the next operation.
            if random(0..<4) > 0 { try acknowledgePending() }
        }
    }

    private func append(to name: String) throws {
        let log = try #require(logs[name])
        counter += 1
        let key = "\(random(0..<4))"
        // Some span blocks, and the largest are too large for the journal.
        let size = random(0..<25) == 0 ? random(3_000..<11_000) : random(0..<60)
        let value = "\(key) \(counter) " + String(repeating: ".", count: size)
        models[name]?.records[log.logEndOffset] = value
        try log.append(value, key: key)
    }

    private func remove(
        from name: String, where isRemoved: (Offset) -> Bool, _ body: () throws -> Void
    ) throws {
        var model = try #require(models[name])
        model.removable = Set(model.records.keys.filter(isRemoved))
        models[name] = model
        try body()
        models[name] = LogModel(
            records: model.records.filter { !isRemoved($0.key) },
            durableEnd: min(model.durableEnd, try #require(logs[name]).logEndOffset))
    }

    private func acknowledgePending() throws {
        while !pending.isEmpty {
            let (name, flush) = pending.remove(at: random(0..<pending.count))
            try acknowledge(flush, of: name)
        }
    }

    private func acknowledge(_ flush: PendingFlush, of name: String) throws {
        try flush.wait()
        if logs[name] === flush.log { models[name]?.durableEnd = flush.log.durableOffset }
    }
}

@Suite struct JournalPowerLossTests {
    @Test(arguments: Seeds.halves(usually: 24))
    func acknowledgedRecordsSurviveAndRemovedOnesStayRemoved(seeds: Range<UInt64>) throws {
        var replayedBytes = 0
        for seed in seeds {
            let run = JournalRun(seed: seed)
            try run.run()
            replayedBytes += run.replayedBytes
        }
        #expect(seeds.count < 10 || replayedBytes > 0)
    }
}
