import Configuration
import Controller
import Essentials
import Foundation
import Logging
import Metadata
import NIOCore
import NIOPosix
import RPC
import Storage
import Synchronization
import TestSupport
import Testing

@testable import RPCServer
@testable import Replicas

/// Startup from the first metadata image to the first replicas, while the disk is blocked.
@Suite struct ReplicaStartupTests {
    private static let broker: NodeID = 1

    private func image(_ topics: [(TopicID, String)]) throws -> MetadataImage {
        var image = MetadataImage()
        for (id, name) in topics {
            try image.apply(.topic(id: id, name: name), at: image.nextOffset)
            try image.apply(
                .partition(
                    TopicPartition(topic: id, partition: 0),
                    PartitionState(
                        replicas: [Self.broker], isr: [Self.broker], leader: Self.broker)),
                at: image.nextOffset)
        }
        return image
    }

    private func withManager(
        in directory: String, fileSystem: any FileSystem = .local,
        _ body: (ReplicaManager) async throws -> Void
    ) async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let manager = try ReplicaManager(
            options: ReplicaManager.Options(
                clusterID: "c", node: NodeConfiguration(nodeID: Self.broker),
                logDirectories: [directory]),
            fileSystem: fileSystem, eventLoops: [group.next()], controlLoop: group.next(),
            connectToLeader: ReplicaFetchHandler.connect(logger: logger),
            alterPartition: { _ in [:] },
            reportReplicas: { $0.accepted },
            logger: logger)
        manager.recordRegistration(epoch: 1)
        let result: Result<Void, any Error>
        do {
            try await body(manager)
            result = .success(())
        } catch {
            result = .failure(error)
        }
        await manager.stop()
        try result.get()
    }

    private func apply(_ image: MetadataImage, to manager: ReplicaManager) async throws {
        try await manager.controlLoop.submit {
            manager.apply(image: image, delta: MetadataDelta())
        }.get()
    }

    private func isReady(_ manager: ReplicaManager) async throws -> Bool {
        try await manager.controlLoop.submit { manager.isReady }.get()
    }

    private func untilReady(_ manager: ReplicaManager) async throws {
        while try await !isReady(manager) { try await Task.sleep(for: .milliseconds(5)) }
    }

    @Test(
        "A broker is ready once its logs are open, and the control loop never waits for them",
        .timeLimit(.minutes(1)))
    func readiness() async throws {
        let directory = NSTemporaryDirectory() + "startup-\(UniqueID.random())"
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let (stray, kept, later) = (TopicID.random(), TopicID.random(), TopicID.random())
        try await withManager(in: directory) { manager in
            #expect(try await !isReady(manager))
            try await apply(try image([(stray, "stray"), (kept, "kept")]), to: manager)
            try await untilReady(manager)
        }
        #expect(FileManager.default.fileExists(atPath: directory + "/stray-0"))
        try await withManager(in: directory) { manager in
            // The disk's threads are blocked.
            let (gate, opening) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
            for _ in 0..<2 {
                manager.onStorageThread {
                    opening.signal()
                    gate.wait()
                }
            }
            try await apply(try image([(kept, "kept")]), to: manager)
            // Newer images arrive meanwhile, and none is lost.
            try await apply(try image([(kept, "kept"), (later, "later")]), to: manager)
            #expect(try await !isReady(manager))
            #expect(manager.replica(topic: "kept", partition: 0) == nil)
            for _ in 0..<2 { gate.signal() }
            try await untilReady(manager)
            #expect(manager.replica(topic: "kept", partition: 0) != nil)
            #expect(manager.replica(topic: "later", partition: 0)?.id.topic == later)
            #expect(!FileManager.default.fileExists(atPath: directory + "/stray-0"))
        }
    }

    /// Returns an image with two topics: a leaderless one that broker 1 could lead, and one that broker 2 leads.
    private func imageAfterACrash(
        _ own: TopicID, _ led: TopicID, _ others: [TopicID] = []
    ) throws -> MetadataImage {
        var image = try image(others.enumerated().map { ($1, "other\($0)") })
        for (id, name, state) in [
            (
                own, "own",
                PartitionState(
                    replicas: [1, 2], isr: [], eligibleLeaderReplicas: [1], leader: nil,
                    leaderEpoch: 3)
            ), (led, "led", PartitionState(replicas: [1, 2], isr: [2], leader: 2, leaderEpoch: 3)),
        ] {
            try image.apply(.topic(id: id, name: name), at: image.nextOffset)
            try image.apply(
                .partition(TopicPartition(topic: id, partition: 0), state), at: image.nextOffset)
        }
        return image
    }

    private func hasOpened(_ topic: String, _ manager: ReplicaManager) async throws -> Bool {
        guard let replica = manager.replica(topic: topic, partition: 0) else { return false }
        return try await replica.eventLoop.submit { replica.log != nil }.get()
    }

    private func untilOpened(_ topic: String, _ manager: ReplicaManager) async throws {
        while try await !hasOpened(topic, manager) { try await Task.sleep(for: .milliseconds(5)) }
    }

    /// Returns a directory with both logs, as left by an unclean shutdown.
    private func crashedDirectory(_ own: TopicID, _ led: TopicID) async throws -> String {
        let directory = NSTemporaryDirectory() + "startup-\(UniqueID.random())"
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true)
        try await withManager(in: directory) { manager in
            try await apply(try imageAfterACrash(own, led), to: manager)
            for topic in ["own", "led"] { try await untilOpened(topic, manager) }
        }
        try FileManager.default.removeItem(atPath: directory + "/.clean-shutdown")
        return directory
    }

    @Test(
        "A broker waits for the logs that it may have to lead, and for no others",
        .timeLimit(.minutes(1)))
    func servesEarly() async throws {
        let (own, led, new) = (TopicID.random(), TopicID.random(), TopicID.random())
        let directory = try await crashedDirectory(own, led)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let disk = FaultyDisk()
        try await withManager(in: directory, fileSystem: disk) { manager in
            disk.hold { $0.path.contains("/led-0/") && $0.isOfLogFile }
            try await apply(try imageAfterACrash(own, led), to: manager)
            try await untilReady(manager)
            #expect(try await hasOpened("own", manager))
            #expect(try await !hasOpened("led", manager))
            // A newly assigned replica opens at once.
            let image = try imageAfterACrash(own, led, [new])
            var delta = MetadataDelta()
            delta.changedPartitions = [TopicPartition(topic: new, partition: 0)]
            try await manager.controlLoop.submit { [delta] in
                manager.apply(image: image, delta: delta)
            }.get()
            try await untilOpened("other0", manager)
            #expect(try await !hasOpened("led", manager))
            disk.release()
            try await untilOpened("led", manager)
        }
        #expect(disk.timeoutCount == 0)
        // And the other way round.
        try FileManager.default.removeItem(atPath: directory + "/.clean-shutdown")
        try await withManager(in: directory, fileSystem: disk) { manager in
            disk.hold { $0.path.contains("/own-0/") && $0.isOfLogFile }
            try await apply(try imageAfterACrash(own, led), to: manager)
            try await untilOpened("led", manager)
            #expect(try await !isReady(manager))
            disk.release()
            try await untilReady(manager)
            #expect(try await hasOpened("own", manager))
        }
        #expect(disk.timeoutCount == 0)
    }

    @Test(
        "A broker that stops while it opens logs leaves the others as they are",
        .timeLimit(.minutes(1)))
    func stopsEarly() async throws {
        let (own, led) = (TopicID.random(), TopicID.random())
        let directory = try await crashedDirectory(own, led)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let disk = FaultyDisk()
        try await withManager(in: directory, fileSystem: disk) { manager in
            disk.hold { $0.path.contains("/led-0/") && $0.isOfLogFile }
            try await apply(try imageAfterACrash(own, led), to: manager)
            try await untilReady(manager)
            Task {
                try? await Task.sleep(for: .milliseconds(50))
                disk.release()
            }
        }
        try await withManager(in: directory) { manager in
            try await apply(try imageAfterACrash(own, led), to: manager)
            for topic in ["own", "led"] { try await untilOpened(topic, manager) }
        }
    }

    @Test(
        "A broker whose metadata may be older than its logs opens them all before serving",
        .timeLimit(.minutes(1)))
    func olderMetadata() async throws {
        let (own, led) = (TopicID.random(), TopicID.random())
        let directory = try await crashedDirectory(own, led)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let disk = FaultyDisk()
        try await withManager(in: directory, fileSystem: disk) { manager in
            disk.hold { $0.path.contains("/led-0/") && $0.isOfLogFile }
            try await manager.controlLoop.submit { manager.markMetadataStale() }.get()
            try await apply(try imageAfterACrash(own, led), to: manager)
            try await untilOpened("own", manager)
            #expect(try await !isReady(manager))
            disk.release()
            try await untilReady(manager)
            #expect(try await hasOpened("led", manager))
        }
        #expect(disk.timeoutCount == 0)
    }

    @Test("A log that can't be opened does not keep a broker from serving the others")
    func corruptLog() async throws {
        let directory = NSTemporaryDirectory() + "startup-\(UniqueID.random())"
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let (good, bad) = (TopicID.random(), TopicID.random())
        let image = try image([(good, "good"), (bad, "bad")])
        try await withManager(in: directory) { manager in
            try await apply(image, to: manager)
            try await untilReady(manager)
        }
        try FileManager.default.removeItem(atPath: directory + "/bad-0/partition.metadata")
        try "x".write(
            toFile: directory + "/bad-0/00000000000000000000.log", atomically: true,
            encoding: .utf8)
        try await withManager(in: directory) { manager in
            try await apply(image, to: manager)
            try await untilReady(manager)
            #expect(manager.replica(topic: "good", partition: 0) != nil)
        }
    }
}
