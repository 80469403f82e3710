import Essentials
import Foundation
import Glibc
import Logging
import Metadata
import NIOCore
import Records
import Storage
import Synchronization
import TestSupport
import Testing

@testable import Replicas

@Suite("A broker's disks")
struct ReplicaDisksTests {
    private let path = NSTemporaryDirectory() + "replica-disks-tests-\(UniqueID.random())"
    private let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private func disks(_ fileSystem: any FileSystem = .local) throws -> ReplicaDisks {
        try ReplicaDisks(paths: [path], fileSystem: fileSystem, logger: logger)
    }

    /// A full disk on which no file can be created.
    private static func diskFull(_ call: FaultyDisk.Call) -> Int32? {
        ["create", "make"].contains(call.operation) ? ENOSPC : nil
    }

    @Test("C12: a topic of any name can be recreated after a crash interrupted its deletion")
    func recreationAfterAnInterruptedDeletion() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        for length in [1, 249] {
            let folder = PartitionFolder(
                topic: String(repeating: "x", count: length), partition: 0)
            let fullDisk = FaultyDisk()
            var disks = try disks(fullDisk)
            try writeRecords(to: folder, on: disks)
            // Only the rename of the folder has reached the disk.
            fullDisk.fail(Self.diskFull)
            let opened = try disks.openLog(folder, topicID: topicID, config: LogConfig())
            _ = try disks.disks[0].directory.deleteLog(opened.log)
            disks.close(clean: false, brokerEpoch: .none)
            // The disk is still full when the broker restarts.
            disks = try self.disks(fullDisk)
            fullDisk.fail(nil)
            let new = try disks.openLog(folder, topicID: .random(), config: LogConfig())
            #expect(new.log.logEndOffset == 0)
            disks.removeOrphanedFiles()
            #expect(try disks.disks[0].directory.deletedFolders() == [])
            disks.close(clean: false, brokerEpoch: .none)
        }
    }

    @Test("S8: deleting a topic on a full disk frees its space")
    func deletingOnAFullDiskFreesSpace() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let folder = PartitionFolder(topic: "t", partition: 0)
        let fullDisk = FaultyDisk()
        let disks = try disks(fullDisk)
        try writeRecords(to: folder, on: disks)
        let (log, disk, _) = try disks.openLog(folder, topicID: topicID, config: LogConfig())
        fullDisk.fail { call in
            if call.operation == "remove", call.isOfLogFile { fullDisk.fail(nil) }
            return Self.diskFull(call)
        }
        disks.setDispositions(LogDispositions(broker: 1, deletedTopics: [topicID]))
        let removed = RemovedLog(log: log, folder: folder, topicID: topicID)
        disks.removeFiles(of: disks.remove([removed], on: disk), on: disk)
        #expect(
            try !FileManager.default.contentsOfDirectory(atPath: path).contains {
                $0.hasSuffix("delete")
            })
        #expect(disk.directory.checkpoint(of: folder.name) == LogCheckpoint())
        disks.close(clean: false, brokerEpoch: .none)
        #expect(try self.disks().disks[0].directory.checkpoint(of: folder.name) == LogCheckpoint())
    }

    @Test("S8: a log that could not be created on a full disk is created or deleted later")
    func folderCreationFailsOnAFullDisk() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let fullDisk = FaultyDisk()
        let disks = try disks(fullDisk)
        for partition in 0..<2 as Range<Int32> {
            fullDisk.fail(Self.diskFull)
            let folder = PartitionFolder(topic: "t", partition: partition)
            for _ in 0..<2 {
                #expect(throws: LogError.self) {
                    try disks.openLog(folder, topicID: topicID, config: LogConfig())
                }
            }
            try disks.removeUnopened(folder, topicID: topicID)
            fullDisk.fail(nil)
            let new = try disks.openLog(folder, topicID: topicID, config: LogConfig())
            #expect(new.log.logEndOffset == 0)
        }
        disks.close(clean: false, brokerEpoch: .none)
    }

    // MARK: Several directories

    private func several(
        _ names: [String] = ["a", "b"], _ disk: FaultyDisk = FaultyDisk(), required: String? = nil
    ) throws -> ReplicaDisks {
        try ReplicaDisks(
            paths: names.map { "\(path)/\($0)" }, required: required.map { "\(path)/\($0)" },
            fileSystem: disk, logger: logger)
    }

    private func folder(_ partition: Int32) -> PartitionFolder {
        PartitionFolder(topic: "t", partition: partition)
    }

    @Test(
        "New logs go to the directory with the fewest, or with more free space if one is nearly full"
    )
    func placement() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disk = FaultyDisk()
        disk.setSpace(FileSystemSpace(free: 500, total: 1_000), at: path + "/a")
        disk.setSpace(FileSystemSpace(free: 300, total: 1_000), at: path + "/b")
        let disks = try several(["a", "b"], disk)
        func place(_ partition: Int32) throws -> String {
            let opened = try disks.openLog(folder(partition), topicID: topicID, config: LogConfig())
            return String(opened.disk.directory.path.suffix(1))
        }
        #expect(try (0..<4).map { try place($0) } == ["a", "b", "a", "b"])
        disk.setSpace(FileSystemSpace(free: 49, total: 1_000), at: path + "/a")
        #expect(try (4..<7).map { try place($0) } == ["b", "b", "b"])
        disk.setSpace(FileSystemSpace(free: 48, total: 1_000), at: path + "/b")
        #expect(try place(7) == "a")
        disks.disks[0].directory.health.fail("broken")
        #expect(try place(8) == "b")
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test("A cordoned directory gets no new logs while there is another")
    func cordonedDirectories() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disks = try several(["a", "b"], FaultyDisk())
        func place(_ partition: Int32) throws -> String {
            let opened = try disks.openLog(folder(partition), topicID: topicID, config: LogConfig())
            return String(opened.disk.directory.path.suffix(1))
        }
        disks.cordon([path + "/a"])
        #expect(try (0..<3).map { try place($0) } == ["b", "b", "b"])
        disks.cordon([path + "/a", path + "/b"])
        #expect(try place(3) == "a")
        disks.cordon([])
        #expect(try place(4) == "a")
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test(
        "C5: a clean shutdown needs the marker in every open directory, but not in an offline one"
    )
    func cleanShutdownMarkers() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disk = FaultyDisk()
        try several(["a", "b"], disk).close(clean: true, brokerEpoch: 5)
        disk.breakDown(path + "/b")
        var disks = try several(["a", "b"], disk)
        #expect(disks.previousBrokerEpoch == 5 && !disks.isDirectoryBehind)
        #expect(disks.unusable.map(\.path) == [path + "/b"])
        disks.close(clean: true, brokerEpoch: 6)
        disk.breakDown(nil)
        disks = try several(["a", "b"], disk)
        #expect(disks.previousBrokerEpoch == 6 && disks.isDirectoryBehind)
        disks.disks[1].directory.health.fail("broken")
        disks.close(clean: true, brokerEpoch: 7)
        // It is back without a clean shutdown.
        disks = try several(["a", "b"], disk)
        #expect(disks.previousBrokerEpoch == .none)
        disks.close(clean: true, brokerEpoch: 8)
        #expect(throws: LogError.self) {
            disk.breakDown(path + "/a")
            _ = try several(["a", "b"], disk, required: "a")
        }
    }

    @Test("S16: a failed directory is reopened only if it is the same one, and accepts writes")
    func reopening() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disk = FaultyDisk()
        try disk.makeDirectories(path + "/b")
        try disk.replaceFile("meta.properties", in: path + "/b", with: [1])
        let disks = try several(["a", "b"], disk)
        let failed = disks.disks[1]
        failed.directory.health.fail("broken")
        // The disk is unmounted, and leaves an empty directory.
        try disk.rename(path + "/b", to: path + "/away")
        try disk.makeDirectory(path + "/b")
        #expect(throws: LogError.self) { try disks.reopen(failed, attempts: 1) }
        #expect(try disk.contents(of: path + "/b") == [])
        try disk.rename(path + "/away", to: path + "/b")
        disk.fail { $0.operation == "sync" ? EIO : nil }
        #expect(throws: LogError.self) { try disks.reopen(failed, attempts: 2) }
        #expect(disks.disks[1].failureFinding != nil)
        disk.fail(nil)
        try disks.reopen(failed, attempts: 3)
        #expect(disks.disks[1].failureFinding == nil && failed.hasFailed)
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test("S16: a log that was removed while its directory was offline is not reused for a new one")
    func reopeningRemovesUnusedLogs() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disks = try several()
        let failed = try disks.openLog(folder(0), topicID: topicID, config: LogConfig()).disk
        failed.directory.health.fail("broken")
        try disks.removeUnopened(folder(0), topicID: topicID)
        let new = try disks.openLog(folder(0), topicID: .random(), config: LogConfig()).disk
        try disks.reopen(failed, attempts: 1)
        #expect(disks.diskHolding(folder(0)) === new && disks.strayCount == 1)
        #expect(try failed.directory.partitionFolders() == [])
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test("One failed sync at startup does not take a directory offline")
    func failedSyncAtTheStart() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disk = FaultyDisk()
        disk.fail(times: 1) { $0.isSync && $0.path.hasSuffix("/b") ? EIO : nil }
        let disks = try several(["a", "b"], disk)
        #expect(disk.failureCount == 1 && disks.unusable.isEmpty)
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test("D14: a directory that another process has locked does not count as failed")
    func lockedDirectoryIsNotFailed() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let other = try LogDirectory.open(path + "/b")
        #expect(throws: LogError.inUse(directory: path + "/b")) { _ = try several() }
        _ = try other.close(clean: true)
    }

    @Test("Of two copies of a log, the one created under the later registration is used")
    func laterRegistrationsCopyWins() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let (old, new) = (try several(["a"]), try several(["b"]))
        for (disks, epoch) in [(old, BrokerEpoch(5)), (new, BrokerEpoch(6))] {
            let opened = try disks.openLog(
                folder(0), topicID: topicID, brokerEpoch: epoch, config: LogConfig())
            // A log of a deleted topic with the same name.
            _ = try disks.openLog(
                folder(1), topicID: epoch == 6 ? .random() : topicID, brokerEpoch: epoch,
                config: LogConfig())
            try opened.disk.directory.closeLog(opened.log)
            disks.close(clean: false, brokerEpoch: .none)
        }
        for names in [["a", "b"], ["b", "a"]] {
            let disks = try several(names)
            disks.setDispositions(try assigned(2))
            disks.removeUnassigned()
            let placed = try (0..<2).map { partition in
                try disks.openLog(
                    folder(Int32(partition)), topicID: topicID, config: LogConfig(),
                    mayCreate: false
                ).disk.directory.path
            }
            #expect(placed == [path + "/b", path + "/a"])
            #expect(!FileManager.default.fileExists(atPath: path + "/a/t-0"))
            #expect(!FileManager.default.fileExists(atPath: path + "/b/t-1"))
            disks.close(clean: false, brokerEpoch: .none)
        }
    }

    @Test(
        "P1: an older copy with records is quarantined, and used if the newer is empty and no broker leads"
    )
    func emptyCopies() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let old = try several(["a"])
        for partition in 0..<2 as Range<Int32> {
            try write(to: folder(partition), on: old, epoch: 5)
        }
        old.close(clean: true, brokerEpoch: 5)
        // The directory was offline.
        let new = try several(["b"])
        try write(to: folder(0), on: new, epoch: 6)
        _ = try new.openLog(folder(1), topicID: topicID, brokerEpoch: 6, config: LogConfig())
        new.close(clean: false, brokerEpoch: .none)
        let disks = try several(["a", "b"])
        disks.setDispositions(try assigned(2))
        disks.removeUnassigned(isLedElsewhere: { _ in false })
        #expect(try disks.disks[0].directory.strays().map(\.folder) == [folder(0)])
        #expect(try disks.disks[1].directory.strays().map(\.folder) == [folder(1)])
        let used = try (0..<2 as Range<Int32>).map { partition in
            let opened = try disks.openLog(
                folder(partition), topicID: topicID, config: LogConfig())
            #expect(opened.log.logEndOffset == 1)
            return opened.disk.directory.path
        }
        #expect(used == [path + "/b", path + "/a"])
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test("Neither of two copies is used if the creation order of one is unreadable")
    func unreadableCreationOrder() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        for name in ["a", "b"] {
            let disks = try several([name])
            try write(to: folder(0), on: disks, epoch: name == "a" ? 5 : 6)
            disks.close(clean: false, brokerEpoch: .none)
        }
        try Data("?".utf8).write(to: URL(fileURLWithPath: path + "/b/t-0/partition.metadata"))
        let disks = try several(["a", "b"])
        disks.setDispositions(try assigned(1))
        disks.removeUnassigned()
        #expect(throws: LogError.self) {
            _ = try disks.openLog(folder(0), topicID: topicID, config: LogConfig())
        }
        for name in ["a", "b"] {
            #expect(FileManager.default.fileExists(atPath: path + "/\(name)/t-0"))
        }
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test(
        "A missing log that had committed records is corrupt, also after a restart")
    func missingLog() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        var disks = try several(["a"])
        try write(to: folder(0), on: disks, epoch: 5)
        let opened = try disks.openLog(folder(0), topicID: topicID, config: LogConfig())
        let checkpoint = try #require(opened.log.checkpoint(highWatermark: 1))
        try opened.disk.directory.checkpoint(["t-0": checkpoint])
        try opened.disk.directory.closeLog(opened.log)
        disks.close(clean: true, brokerEpoch: 5)
        try FileManager.default.removeItem(atPath: path + "/a/t-0")
        for _ in 0..<2 {
            disks = try several(["a"])
            let (log, disk, report) = try disks.openLog(
                folder(0), topicID: topicID, config: LogConfig())
            #expect(report?.isCorrupt == true)
            try disk.directory.closeLog(log)
            disks.close(clean: true, brokerEpoch: 6)
        }
        disks = try several(["a"])
        let (log, _, _) = try disks.openLog(folder(0), topicID: topicID, config: LogConfig())
        try log.truncateCorruption(at: 0)
        log.assignEpoch(1, startOffset: 0)
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test("The copy of a running move is not mistaken for the leftover of an earlier one")
    func runningMoveIsNotALeftover() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        let left = "\(path)/a/t-0.1.future"
        try FileManager.default.createDirectory(
            atPath: left, withIntermediateDirectories: true)
        let disks = try several(["a", "b"])
        try write(to: folder(0), on: disks, epoch: 5)
        let (log, disk, _) = try disks.openLog(folder(0), topicID: topicID, config: LogConfig())
        let target = try #require(disks.disks.first { $0 !== disk })
        let copy = try LogCopy(of: folder(0), from: disk.directory, to: target.directory)
        try copy.copy(try #require(log.copyPlan()))
        disks.removeOrphanedFiles()
        #expect(!FileManager.default.fileExists(atPath: left))
        _ = try copy.finish(log, highWatermark: 1)
        #expect(try target.directory.openLog("t-0").0.logEndOffset == 1)
        disks.close(clean: false, brokerEpoch: .none)
    }

    // MARK: Strays

    @Test(
        "A log of an unknown topic is quarantined, and restored when the topic is known again"
    )
    func unknownTopics() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        var disks = try several(["a", "b"])
        for partition in 0..<3 as Range<Int32> {
            try write(to: folder(partition), on: disks, epoch: 5)
        }
        disks.close(clean: true, brokerEpoch: 5)
        // The controllers have lost all metadata.
        disks = try several(["a", "b"])
        disks.setDispositions(LogDispositions(broker: 1))
        disks.removeUnassigned()
        for disk in disks.disks { #expect(try disk.directory.partitionFolders() == []) }
        #expect(try disks.disks.map { try $0.directory.strays().count } == [2, 1])
        // A new topic with the same name is created.
        let new = try disks.openLog(folder(0), topicID: .random(), config: LogConfig())
        #expect(new.log.logEndOffset == 0 && new.report == nil)
        disks.close(clean: false, brokerEpoch: .none)

        disks = try several(["a", "b"])
        disks.setDispositions(try assigned(3))
        disks.removeUnassigned()
        for partition in 0..<3 as Range<Int32> {
            let (log, _, _) = try disks.openLog(
                folder(partition), topicID: topicID, config: LogConfig())
            #expect(log.logEndOffset == 1, "partition \(partition)")
        }
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test("B10: a deleted topic's log is deleted, even if it was quarantined earlier")
    func deletedTopics() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        var disks = try several(["a"])
        for partition in 0..<2 as Range<Int32> {
            try write(to: folder(partition), on: disks, epoch: 5)
        }
        let (log, disk, _) = try disks.openLog(folder(0), topicID: topicID, config: LogConfig())
        let removed = RemovedLog(log: log, folder: folder(0), topicID: topicID)
        #expect(disks.remove([removed], on: disk) == [])
        #expect(try disk.directory.strays().count == 1)
        disks.close(clean: true, brokerEpoch: 5)
        disks = try several(["a"])
        disks.setDispositions(LogDispositions(broker: 1, deletedTopics: [topicID]))
        disks.removeUnassigned()
        disks.removeOrphanedFiles()
        let names = try FileManager.default.contentsOfDirectory(atPath: path + "/a")
        #expect(!names.contains { $0.hasPrefix("t-") }, "\(names)")
        disks.close(clean: false, brokerEpoch: .none)
    }

    @Test(
        "S4: records with an unreadable topic id are quarantined, and the replica is corrupt"
    )
    func unreadableID() throws {
        defer { try? FileManager.default.removeItem(atPath: path) }
        var disks = try several(["a"])
        try write(to: folder(0), on: disks, epoch: 5)
        disks.close(clean: false, brokerEpoch: .none)
        // The format of an earlier release, in which a changed digit yields another id.
        let text = "version: 0\ntopic_id: \(TopicID.random())\n"
        try Data(text.utf8).write(to: URL(fileURLWithPath: path + "/a/t-0/partition.metadata"))
        for _ in 0..<2 {
            disks = try several(["a"])
            disks.setDispositions(try assigned(1))
            disks.removeUnassigned()
            let (log, disk, report) = try disks.openLog(
                folder(0), topicID: topicID, config: LogConfig())
            #expect(report?.isCorrupt == true && log.logEndOffset == 0)
            let strays = try disk.directory.strays()
            #expect(strays.map { disk.directory.extent(of: $0.name).logEndOffset } == [1])
            disks.close(clean: false, brokerEpoch: .none)
        }
    }

    /// Returns the log dispositions when topic `t` has this many partitions here.
    private func assigned(_ partitions: Int32) throws -> LogDispositions {
        var image = MetadataImage()
        try image.apply(.topic(id: topicID, name: "t"), at: 0)
        for partition in 0..<partitions {
            try image.apply(
                .partition(
                    TopicPartition(topic: topicID, partition: partition),
                    PartitionState(replicas: [1], isr: [1], leader: 1)),
                at: image.nextOffset)
        }
        return LogDispositions(broker: 1, image: image)
    }

    private let topicID = TopicID.random()

    /// Writes a record to the partition's log.
    private func write(
        to folder: PartitionFolder, on disks: ReplicaDisks, epoch: BrokerEpoch
    ) throws {
        let (log, disk, _) = try disks.openLog(
            folder, topicID: topicID, brokerEpoch: epoch, config: LogConfig())
        log.assignEpoch(0, startOffset: 0)
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: ByteBuffer(string: "x"), timestamp: 1)
        let batch = builder.finish()
        let headers = try RecordBatches.validateForAppend(batch, maxBatchBytes: 1 << 20)
        _ = try log.appendAsLeader(batch, headers: headers, leaderEpoch: 0)
        try log.flush()
        try disk.directory.closeLog(log)
    }

    /// Writes records to the partition's log, and checkpoints them.
    private func writeRecords(to folder: PartitionFolder, on disks: ReplicaDisks) throws {
        let (log, disk, _) = try disks.openLog(folder, topicID: topicID, config: LogConfig())
        try log.truncateFully(andStartAt: 5)
        let checkpoint = try #require(log.checkpoint(highWatermark: 5))
        try disk.directory.checkpoint([folder.name: checkpoint])
        try disk.directory.closeLog(log)
    }
}
