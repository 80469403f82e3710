import Essentials
import Glibc
import TestSupport
import Testing

@testable import Storage

@Suite("Stray logs") struct StrayLogTests {
    private let id = TopicID(high: 1, low: 2)

    /// A log with ten records of which the first two are deleted, closed.
    private func makeLog(_ folder: PartitionFolder, in logs: LogDirectory) throws {
        let log = try logs.createLog(folder, topicID: id, config: smallSegments())
        for _ in 0..<5 { try log.append(2, epoch: 3) }
        try log.flush()
        try log.advanceLogStart(to: 2)
        try logs.checkpoint([folder.name: try #require(log.checkpoint(highWatermark: 9))])
        log.assignEpoch(7, startOffset: log.logEndOffset)
        try logs.closeLog(log)
    }

    /// Expects that log in the folder of a partition.
    private func expectLog(_ folder: PartitionFolder, in logs: LogDirectory) throws {
        #expect(logs.checkpoint(of: folder.name).highWatermark == 9)
        #expect(try logs.identity(of: folder.name)?.topicID == id)
        let (log, report) = try logs.openLog(folder.name, config: smallSegments())
        #expect(!report.isCorrupt)
        #expect(log.logStartOffset == 2 && log.logEndOffset == 10)
        #expect(try log.isWhole())
        try logs.closeLog(log)
    }

    @Test("Are restored unchanged, even under another name", arguments: [1, 230, 249])
    func straysAreRestoredUnchanged(nameLength: Int) throws {
        let directory = try TemporaryDirectory()
        let topic = String(repeating: "x", count: nameLength)
        let folder = PartitionFolder(topic: topic, partition: 3)
        let first = try LogDirectory.open(directory.path)
        try makeLog(folder, in: first)
        let strays = try first.quarantine([folder])
        #expect(try first.partitionFolders() == [])
        #expect(first.checkpoint(of: folder.name) == LogCheckpoint())
        // The name is free.
        let new = try first.createLog(folder, topicID: .random())
        #expect(new.logEndOffset == 0)
        try first.closeLog(new)
        #expect(try first.close(clean: true))

        let second = try LogDirectory.open(directory.path)
        try second.reconcileCheckpoints()
        #expect(try second.strays() == strays)
        let stray = try #require(strays.first)
        #expect(stray.folder == folder && stray.topicID == id)
        let extent = second.extent(of: stray.name)
        #expect(extent.lastEpoch == 7 && extent.logEndOffset == 10 && extent.size > 0)
        let other = PartitionFolder(topic: "other", partition: 3)
        try second.restore(stray, as: other)
        #expect(try second.strays() == [])
        try expectLog(other, in: second)
    }

    /// D8, S7: a log that is quarantined on a full disk, or across a crash, is not lost.
    @Test("Are quarantined atomically under power loss")
    func powerFailures() throws {
        let folder = PartitionFolder(topic: "t", partition: 0)
        var step = 0
        var isDone = false
        while !isDone {
            let disk = SimulatedDisk(seed: UInt64(step))
            let first = try LogDirectory.open("/data", fileSystem: disk)
            try makeLog(folder, in: first)
            disk.failPower(after: step)
            do {
                let strays = try first.quarantine([folder])
                try first.restore(try #require(strays.first), as: folder)
                isDone = !disk.isDown
            } catch {
                #expect(disk.isDown, "step \(step): \(error)")
            }
            disk.restart()
            let second = try LogDirectory.open("/data", fileSystem: disk)
            try second.reconcileCheckpoints()
            for stray in try second.strays() { try second.restore(stray, as: folder) }
            #expect(try second.partitionFolders() == [folder], "step \(step)")
            try expectLog(folder, in: second)
            step += 1
        }
        #expect(step > 3)
    }

    @Test("A log's identity survives a corrupt partition.metadata")
    func corruptMetadata() throws {
        let directory = try TemporaryDirectory()
        let folder = PartitionFolder(topic: "t", partition: 0)
        let first = try LogDirectory.open(directory.path)
        try makeLog(folder, in: first)
        try first.close(clean: false)
        let good = try directory.bytes("t-0/partition.metadata")
        for position in good.indices {
            var bytes = good
            bytes[position] ^= 1
            try directory.write(bytes, to: "t-0/partition.metadata")
            let next = try LogDirectory.open(directory.path)
            #expect(try next.identity(of: "t-0")?.topicID == id, "byte \(position)")
            try next.close(clean: false)
        }
        try directory.remove("t-0/partition.metadata")
        let last = try LogDirectory.open(directory.path)
        #expect(try last.identity(of: "t-0")?.isFromFile == false)
        try last.repairMetadata(of: "t-0")
        #expect(try directory.bytes("t-0/partition.metadata") == good)
    }

    @Test("A file without a checksum wins, unless a checkpoint that is as new contradicts it")
    func filesOfEarlierReleases() throws {
        let other = TopicID(high: 8, low: 9)
        let stored = PartitionMetadata(topicID: id, brokerEpoch: 5)
        func choose(_ topic: TopicID, _ epoch: Int, _ stored: PartitionMetadata?) -> TopicID? {
            let text = "version: 0\ntopic_id: \(topic)\nbroker_epoch: \(epoch)\n"
            return PartitionMetadata.choose(file: Array(text.utf8), checkpointed: stored)?.metadata
                .topicID
        }
        #expect(choose(other, 5, nil) == other)
        #expect(choose(id, 5, stored) == id)
        // A digit has changed.
        #expect(choose(other, 5, stored) == id)
        // That release deleted and recreated the topic.
        #expect(choose(other, 6, stored) == other)
        // A file with a checksum always wins.
        let file = PartitionMetadata(topicID: other, brokerEpoch: 5).encoded
        #expect(
            PartitionMetadata.choose(file: file, checkpointed: stored)?.metadata.topicID == other)
        #expect(PartitionMetadata.choose(file: nil, checkpointed: nil) == nil)
    }

    @Test("A lost log's replacement is corrupt until truncated, even without checkpoints")
    func missingLogs() throws {
        let directory = try TemporaryDirectory()
        let folder = PartitionFolder(topic: "t", partition: 0)
        var logs = try LogDirectory.open(directory.path)
        var (log, report) = try logs.createMissingLog(folder, topicID: id)
        #expect(report.isCorrupt)
        try logs.closeLog(log)
        #expect(try logs.close(clean: true))
        logs = try LogDirectory.open(directory.path)
        (log, report) = try logs.openLog("t-0")
        #expect(report.isCorrupt)
        try log.truncateCorruption(at: 0)
        try logs.closeLog(log)
        #expect(try logs.close(clean: true))
        logs = try LogDirectory.open(directory.path)
        #expect(try !logs.openLog("t-0").1.isCorrupt)
    }
}
