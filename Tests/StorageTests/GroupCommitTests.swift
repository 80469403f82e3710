import Essentials
import Foundation
import Storage
import Synchronization
import TestSupport
import Testing

/// A directory with several logs, one flusher, and a disk whose syncs can be blocked.
private struct Bench {
    let directory: TemporaryDirectory
    let disk = FaultyDisk(hasVolumes: true)
    let logs: LogDirectory
    let flusher: LogFlusher
    let all: [Log]
    let gate = Gate()
    let results = Results()

    init(_ count: Int) throws {
        directory = try TemporaryDirectory()
        logs = try LogDirectory.open(directory.path, fileSystem: disk)
        all = try (0..<count).map { [logs] in try logs.openLog("t-\($0)").0 }
        flusher = LogFlusher(volume: try disk.volume(of: directory.path))
    }

    func submit(_ numbers: some Sequence<Int>) throws {
        for number in numbers {
            try all[number].append()
            flusher.submit(all[number].prepareFlush()) { [results] in
                results.add(number, $0)
            }
        }
    }

    /// Flushes one log, so that the flusher has a latency measurement.
    func warmUp() throws {
        try submit([0])
        results.wait(for: 1)
        results.clear()
    }

    /// Submits logs while both threads are blocked in the syncs of other logs.
    func submitAtOnce(
        _ numbers: Range<Int>, then rule: (@Sendable (FaultyDisk.Call) -> Int32?)? = nil
    ) throws {
        disk.fail { [gate] call in
            if call.operation == "sync" { gate.pass() }
            return nil
        }
        // One after the other, or one thread might take both.
        for number in 0..<2 {
            try submit([number])
            gate.wait(for: number + 1)
        }
        try submit(numbers)
        disk.fail(rule)
        gate.open()
    }
}

/// A gate that blocks threads until it is opened.
private final class Gate: Sendable {
    private let state = Mutex((waiting: 0, isOpen: false))

    func pass() {
        state.withLock { $0.waiting += 1 }
        while !state.withLock({ $0.isOpen }) { usleep(200) }
    }
    func open() { state.withLock { $0.isOpen = true } }
    var count: Int { state.withLock { $0.waiting } }
    func wait(for count: Int) {
        while state.withLock({ $0.waiting }) < count { usleep(200) }
    }
}

private final class Results: Sendable {
    private let state = Mutex<[Int: Result<Void, LogError>]>([:])

    func add(_ number: Int, _ result: Result<Void, LogError>) {
        state.withLock { $0[number] = result }
    }
    func clear() { state.withLock { $0 = [:] } }
    func wait(for count: Int) {
        while state.withLock({ $0.count }) < count { usleep(200) }
    }
    var failures: Int {
        state.withLock { $0.values.count { if case .failure = $0 { true } else { false } } }
    }
    var count: Int { state.withLock { $0.count } }
}

@Test func pendingLogsAreSyncedTogether() throws {
    let bench = try Bench(12)
    try bench.warmUp()
    // The epoch files are new too, and are synced before they are renamed.
    try bench.submitAtOnce(2..<12)
    bench.results.wait(for: 12)
    #expect(bench.results.failures == 0)
    let counts = bench.flusher.counts
    #expect(counts.volumeSyncs == 1)
    #expect(counts.volumeSyncedLogs == 10)
    #expect(bench.disk.calls.count { $0.hasPrefix("sync volume") } == 2)
    for number in 2..<12 {
        let name = "\(bench.directory.path)/t-\(number)/leader-epoch-checkpoint"
        #expect(try bench.disk.size(of: name) ?? 0 > 0)
        #expect(try bench.disk.size(of: "\(name).tmp") == nil)
    }
    bench.flusher.stop()
}

/// S6, D7: a failed volume sync may have lost any log's data.
@Test func aFailedSyncOfTheVolumeIsFinalForAll() throws {
    let bench = try Bench(12)
    try bench.warmUp()
    try bench.submitAtOnce(2..<12) { $0.operation == "sync volume" ? EIO : nil }
    bench.results.wait(for: 12)
    bench.disk.fail(nil)
    #expect(bench.results.failures >= 10)
    #expect(bench.flusher.counts.volumeSyncs == 1)
    #expect(bench.logs.health.failure != nil)
    for log in bench.all {
        #expect(throws: LogError.self) { try log.append() }
        #expect(throws: LogError.self) { try log.flush() }
    }
    bench.flusher.stop()
}

@Test func aSlowVolumeDoesNotBlockLogFlushes() throws {
    let bench = try Bench(12)
    try bench.warmUp()
    let stuck = Gate()
    try bench.submitAtOnce(2..<12) {
        if $0.operation == "sync volume" { stuck.pass() }
        return nil
    }
    // While one thread waits for the volume, the other syncs all of them on their own.
    bench.results.wait(for: 12)
    #expect(bench.flusher.counts.volumeSyncs == 0)
    #expect(bench.results.failures == 0)
    stuck.open()
    bench.flusher.stop()
    #expect(bench.flusher.counts.volumeSyncs == 1)
}

/// This holds however long each sync takes, and whichever thread performs it.
@Test(arguments: [1, 2, 3] as [UInt64]) func everyFlushCompletesOnce(seed: UInt64) throws {
    let bench = try Bench(20)
    let chance = Mutex(SeededGenerator(seed: seed))
    bench.disk.fail { call in
        guard call.operation.hasPrefix("sync") else { return nil }
        // Sometimes longer than a sync of the volume may take before others help.
        let most: UInt32 = call.operation == "sync volume" ? 15_000 : 300
        usleep(chance.withLock { UInt32.random(in: 0...most, using: &$0) })
        return nil
    }
    let completions = Mutex([Int](repeating: 0, count: 400))
    for number in 0..<400 {
        let log = bench.all[chance.withLock { Int.random(in: 0..<20, using: &$0) }]
        try log.append()
        bench.flusher.submit(log.prepareFlush()) { result in
            if case .success = result { completions.withLock { $0[number] += 1 } }
        }
        if number % 8 == 0 { usleep(500) }
    }
    bench.flusher.stop()
    #expect(completions.withLock { $0 } == [Int](repeating: 1, count: 400))
}

@Test func anErrorOnAnotherThreadFailsTheVolumeSync() throws {
    let bench = try Bench(3)
    for log in bench.all { try log.append() }
    let volume = try #require(try bench.disk.volume(of: bench.directory.path))
    let tickets = bench.all.map { $0.prepareFlush() }
    bench.disk.fail { [health = bench.logs.health] in
        if $0.operation == "sync volume" { health.fail("lost") }
        return nil
    }
    #expect(throws: LogError.self) { try FlushTicket.perform(tickets, on: volume) }
    bench.flusher.stop()
}

/// S21.
@Test func aMissingFolderFailsOnlyItsOwnFlushInAVolumeSync() throws {
    let temporary = try TemporaryDirectory()
    let directory = try LogDirectory.open(temporary.path)
    // Otherwise the kernel does not report errors of a volume sync.
    guard let volume = try directory.fileSystem.volume(of: temporary.path) else { return }
    let logs = try (0..<3).map { try directory.openLog("t-\($0)").0 }
    for log in logs { try log.append() }
    try directory.fileSystem.removeRecursively("\(temporary.path)/t-0")
    let failures = try FlushTicket.perform(logs.map { $0.prepareFlush() }, on: volume)
    #expect(failures.count == 1 && directory.health.failure == nil)
    #expect(
        try directory.fileSystem.size(of: "\(temporary.path)/t-2/leader-epoch-checkpoint") ?? 0 > 0)
}

@Test func smallFlushesProceedDuringLargeOnes() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultyDisk()
    let logs = try LogDirectory.open(directory.path, fileSystem: disk)
    let flusher = LogFlusher(threads: 4)
    let results = Results()
    func submit(_ number: Int, _ count: Int, size: Int) throws {
        let log = try logs.openLog("t-\(number)").0
        for _ in 0..<count { try log.append(1, size: size) }
        flusher.submit(log.prepareFlush()) { results.add(number, $0) }
    }
    disk.hold { $0.operation == "write out" }
    for number in 0..<5 { try submit(number, 3, size: 1 << 20) }
    while disk.heldCount == 0 { usleep(200) }
    try submit(5, 1, size: 100)
    results.wait(for: 1)
    // Only one large flush gets a thread.
    #expect(disk.heldCount == 1)
    #expect(results.count == 1)
    disk.release()
    results.wait(for: 6)
    #expect(results.failures == 0)
    flusher.stop()
}

/// S6: a failed writeback counts as data loss, because no later sync may report it.
@Test func aFailedWritebackTakesTheDirectoryOffline() throws {
    let directory = try TemporaryDirectory()
    let disk = FaultyDisk()
    let logs = try LogDirectory.open(directory.path, fileSystem: disk)
    let log = try logs.openLog("t-0").0
    for _ in 0..<3 { try log.append(1, size: 1 << 20) }
    disk.fail(times: 1) { $0.operation == "write out" ? EIO : nil }
    #expect(throws: LogError.self) { try log.flush() }
    #expect(logs.health.failure != nil)
    #expect(log.durableOffset == 0)
}

// MARK: Choosing the faster sync

@Test func volumeSyncIsUsedWhileItIsFaster() {
    var costs = FlushCosts(threads: 2)
    #expect(!costs.prefersVolumeSync(100, at: .zero))
    costs.recordLogSync(.milliseconds(1))
    #expect(!costs.prefersVolumeSync(1, at: .zero))
    #expect(costs.prefersVolumeSync(100, at: .zero))
    costs.recordVolumeSync(100, .milliseconds(2), at: .zero)
    let later = MonotonicTime.zero + .milliseconds(100)
    #expect(costs.prefersVolumeSync(100, at: later))
    #expect(costs.prefersVolumeSync(1_000, at: later))
    // Never tried with so few; two threads do them in the time of one.
    costs.recordVolumeSync(2, .milliseconds(2), at: later)
    #expect(!costs.prefersVolumeSync(2, at: later + .milliseconds(100)))
    #expect(costs.prefersVolumeSync(8, at: later + .milliseconds(100)))
    // A volume sync would wait for the bulk writes.
    #expect(!costs.prefersVolumeSync(8, duringBulkWrites: true, at: later + .milliseconds(100)))
}

@Test func volumeSyncIsRetriedWithBackoff() {
    var costs = FlushCosts(threads: 2)
    costs.recordLogSync(.milliseconds(1))
    var now = MonotonicTime.zero
    var tries = 0
    while now < .zero + .seconds(1_000) {
        if costs.prefersVolumeSync(10, at: now) {
            tries += 1
            costs.recordVolumeSync(10, .seconds(2), at: now)
        }
        now = now + .milliseconds(100)
    }
    #expect((10...30).contains(tries))
    // The other writers have stopped, so a volume sync is fast again.
    now = now + .seconds(100)
    #expect(costs.prefersVolumeSync(10, at: now))
    costs.recordVolumeSync(10, .milliseconds(1), at: now)
    #expect(costs.prefersVolumeSync(10, at: now + .milliseconds(100)))
}

/// A volume sync that waited for other writers does not predict the next.
@Test func aSlowVolumeSyncDoesNotBlockLaterOnes() {
    var costs = FlushCosts(threads: 2)
    costs.recordLogSync(.milliseconds(1))
    costs.recordVolumeSync(10, .seconds(30), at: .zero)
    #expect(costs.volumeSyncTimeout(10) <= .milliseconds(50))
    costs.recordLogSync(.seconds(30))
    #expect(costs.volumeSyncTimeout(10) <= .milliseconds(50))
}

/// An event loop's calls to a log do not block while a thread syncs its folder.
@Test func theOwnerOfALogDoesNotWaitForTheSyncOfItsFolder() throws {
    let bench = try Bench(1)
    let log = bench.all[0]
    let done = Gate()
    bench.disk.fail { [gate = bench.gate] call in
        if call.operation == "sync directory" { gate.pass() }
        return nil
    }
    try bench.submit([0])
    bench.gate.wait(for: 1)
    let owner = Thread {
        _ = log.prepareFlush()
        _ = log.compactionSnapshot(below: 0)
        done.pass()
    }
    owner.start()
    let deadline = SystemClock.now + .seconds(300)
    while done.count == 0, SystemClock.now < deadline { usleep(200) }
    #expect(done.count == 1)
    bench.gate.open()
    done.wait(for: 1)
    done.open()
    bench.flusher.stop()
}

@Test(arguments: [
    ("6.18.44-fc", true, true), ("5.17.0", true, true), ("5.16.20", true, false),
    ("5.8.0", true, false), ("5.10", true, false), ("5.7.19-generic", false, false),
    ("4.19.0-26-amd64", false, false), ("", false, false), ("linux", false, false),
])
func syncingTheVolumeNeedsAKernelThatReportsErrors(
    release: String, isEnoughForExt: Bool, isEnough: Bool
) {
    #expect(LocalVolume.reportsErrors(release: release, isExt: true) == isEnoughForExt)
    #expect(LocalVolume.reportsErrors(release: release, isExt: false) == isEnough)
}
