import CommandSupport
import Configuration
import Controller
import Essentials
import Glibc
import HashTreeCollections
import Metadata
import Quorum
import Raft
import Storage

/// Builds a metadata image of a given size through controller commands, and benchmarks operations on it.
struct MetadataBench {
    struct Workload {
        var partitions: Int
        var brokers: Int
        var partitionsPerTopic: Int
        /// The number of partitions led by broker 1, which is fenced.
        var failedBrokerLeaders: Int
        /// The number of small changes of each kind.
        var changes: Int
    }

    /// The microseconds per change, including the decision, encoding and replay.
    struct SmallChanges {
        var alterISR: Double
        var createTopic: Double
    }

    private static let clusterID = "bench"
    private static let replicas = 3
    private let workload: Workload
    private let options = {
        var options = ControllerOptions(clusterID: MetadataBench.clusterID, controllers: [100_001])
        options.node.maxBrokerPartitions = Int(Int32.max)
        return options
    }()
    private var now = MonotonicTime.zero

    init(workload: Workload) {
        self.workload = workload
    }

    // MARK: Benchmarks

    func measureAll(into report: inout BenchReport) throws {
        let folder = temporaryFolder()
        defer { remove(folder) }
        let file = try writeSnapshot(in: folder, into: &report)
        let before = Self.residentBytes()
        let loading = Stopwatch()
        let image = try load(file)
        report.add("loadMs", "Load the snapshot", loading.milliseconds, places: 1, unit: " ms")
        let bytes = Self.residentBytes() - before
        report.add("imageMB", "Image memory", Double(bytes) / 1e6, places: 1, unit: " MB")
        report.add(
            "bytesPerPartition", "Memory per partition",
            Double(bytes) / Double(workload.partitions),
            places: 0, unit: " bytes")
        try measureTakeover(of: image, into: &report)
        try measureFencing(in: image, into: &report)
        report.add(
            try smallChanges(in: state(image)), partitions: workload.partitions, prefix: "large")
    }

    func measureSmallChanges() throws -> SmallChanges {
        try smallChanges(in: try build())
    }

    /// Builds the image, writes it to a snapshot file, and releases it.
    private func writeSnapshot(
        in folder: String, into report: inout BenchReport
    ) throws -> String {
        let building = Stopwatch()
        let image = try build().image
        report.add("buildMs", "Build the image", building.milliseconds, places: 0, unit: " ms")
        let writing = Stopwatch()
        let id = SnapshotID(endOffset: image.nextOffset, epoch: 1)
        var writer = try SnapshotWriter(id, in: folder, voters: nil, timestamp: 0)
        var count = 0
        for record in image.snapshotRecords() {
            try writer.append(record.encoded())
            count += 1
        }
        try writer.finish()
        report.add(
            "writeMs", "Write and fsync a snapshot", writing.milliseconds, places: 1, unit: " ms")
        report.add("snapshotRecords", "Snapshot records", count)
        report.add(
            "snapshotMB", "Snapshot size", Double(writer.size) / 1e6, places: 1, unit: " MB")
        return "\(folder)/\(SnapshotFile.name(of: id))"
    }

    private func load(_ file: String) throws -> MetadataImage {
        var reader = try SnapshotReader(path: file)
        var builder = MetadataImageBuilder()
        while let record = try reader.next() { try builder.add(MetadataRecord(decoding: record)) }
        return builder.finish(endOffset: reader.id.endOffset, epoch: reader.id.epoch)
    }

    private func temporaryFolder() -> String {
        let directory = processEnvironment()["TMPDIR"] ?? "/tmp"
        return "\(directory)/millrace-bench-\(getpid())"
    }

    private func remove(_ folder: String) {
        let fileSystem: any FileSystem = .local
        for name in (try? fileSystem.contents(of: folder)) ?? [] {
            try? fileSystem.remove("\(folder)/\(name)")
        }
        rmdir(folder)
    }

    /// Measures how long a standby, which already has the committed image, takes to become active.
    private func measureTakeover(of image: MetadataImage, into report: inout BenchReport) throws {
        let watch = Stopwatch()
        var state = state(image)
        let result = state.activate()
        state.applySpeculatively(result)
        report.add("takeoverMs", "Controller failover", watch.milliseconds, places: 2, unit: " ms")
        report.add(
            "takeoverCPUMs", "Controller failover CPU", watch.cpuMilliseconds, places: 2,
            unit: " ms")
    }

    /// Measures fencing a failed broker and electing new leaders, on the active controller and on a standby.
    private func measureFencing(in image: MetadataImage, into report: inout BenchReport) throws {
        var state = state(image)
        guard let failedBroker = image.brokers[1] else { return }
        let led = image.leaderCount(of: failedBroker.id)
        let deciding = Stopwatch()
        guard let result = state.fenceDeadBroker(failedBroker.id, epoch: failedBroker.epoch) else {
            return
        }
        state.applySpeculatively(result)
        let decided = deciding.milliseconds
        let encoding = Stopwatch()
        let records = result.records.map { $0.encoded() }
        let encoded = encoding.milliseconds
        let applying = Stopwatch()
        var standby = image
        for record in records {
            try standby.apply(MetadataRecord(decoding: record), at: standby.nextOffset)
        }
        let applied = applying.milliseconds
        guard standby == state.image, state.image.leaderCount(of: failedBroker.id) == 0 else {
            throw CommandFailure(
                "the standby's metadata image differs from the active controller's")
        }
        report.add("fencedLed", "Fencing: leaders moved", led)
        report.add("fenceRecords", "Fencing: records", records.count)
        report.add("fenceBatches", "Fencing: batches", result.batches.count)
        report.add("fenceDecideMs", "Fencing: decide", decided, places: 1, unit: " ms")
        report.add("fenceEncodeMs", "Fencing: encode", encoded, places: 1, unit: " ms")
        report.add("fenceApplyMs", "Fencing: replay on standby", applied, places: 1, unit: " ms")
        report.add(
            "fenceMs", "Fencing: total", decided + encoded + applied, places: 1, unit: " ms")
    }

    private func smallChanges(in state: ControllerState) throws -> SmallChanges {
        var state = state
        var standby = state.image
        let topics = standby.topics.values.prefix(max(1, workload.changes / 100)).map(\.id)
        let altering = Stopwatch()
        for index in 0..<workload.changes {
            let id = TopicPartition(topic: topics[index % topics.count], partition: 0)
            try commit(try alterISR(of: id, in: state), to: &state, and: &standby)
        }
        let altered = altering.milliseconds
        let creating = Stopwatch()
        for index in 0..<workload.changes {
            let topic = NewTopic(
                name: "small-\(index)", partitions: 1, replicationFactor: Self.replicas)
            try commit(try state.createTopic(topic), to: &state, and: &standby)
        }
        let count = Double(workload.changes)
        return SmallChanges(
            alterISR: altered * 1_000 / count, createTopic: creating.milliseconds * 1_000 / count)
    }

    /// Shrinks the ISR by one follower, or expands it again.
    private func alterISR(
        of id: TopicPartition, in state: ControllerState
    ) throws -> ControllerResult<[AlterPartitionOutcome]> {
        guard let partition = state.image.partition(id), let leader = partition.leader,
            let broker = state.image.brokers[leader]
        else { throw CommandFailure("partition \(id) has no leader") }
        let isr =
            partition.isr.count == partition.replicas.count
            ? partition.isr.dropLast() : partition.replicas[...]
        let members = isr.compactMap { id in
            state.image.brokers[id].map {
                AlterPartitionRequest.Member(broker: id, epoch: $0.epoch)
            }
        }
        let result = try state.alterPartition(
            AlterPartitionRequest(
                broker: leader, epoch: broker.epoch,
                changes: [
                    AlterPartitionRequest.Change(
                        id: id, leaderEpoch: partition.leaderEpoch,
                        partitionEpoch: partition.partitionEpoch, isr: members)
                ]))
        if let error = result.reply.first?.error {
            throw CommandFailure("ISR change failed: \(error)")
        }
        return result
    }

    // MARK: Building

    /// Returns a controller state with all brokers unfenced and all topics created.
    private func build() throws -> ControllerState {
        var state = ControllerState(
            image: MetadataImage(), options: options, now: now, generator: SeededGenerator(seed: 1))
        state.applySpeculatively(state.activate())
        for number in 1...workload.brokers {
            let id = NodeID(Int32(number))
            let registration = try state.registerBroker(
                RegistrationRequest(
                    clusterID: Self.clusterID, broker: id,
                    incarnation: UniqueID(high: 1, low: UInt64(number)), host: "broker-\(number)",
                    port: 9092, rack: "rack-\(number % 3)", directories: [.random()],
                    maxFeatureLevel: MetadataFeatures.supported.upperBound,
                    minFeatureLevel: MetadataFeatures.supported.lowerBound), now: now)
            state.applySpeculatively(registration)
            let heartbeat = try state.heartbeat(
                HeartbeatRequest(
                    broker: id, epoch: registration.reply.epoch,
                    appliedOffset: state.image.nextOffset), now: now)
            state.applySpeculatively(heartbeat)
        }
        var created = 0
        while created < workload.partitions {
            let count = min(workload.partitionsPerTopic, workload.partitions - created)
            let assignments = (created..<(created + count)).map(assignment)
            let topic = NewTopic(name: "topic-\(created)", assignments: assignments)
            state.applySpeculatively(try state.createTopic(topic))
            created += count
        }
        return state
    }

    /// Assigns the first partitions to broker 1 as leader, and the rest round-robin to the other brokers.
    private func assignment(_ partition: Int) -> [NodeID] {
        let others = workload.brokers - 1
        let other = { (index: Int) in NodeID(Int32(2 + index % others)) }
        guard partition >= workload.failedBrokerLeaders else {
            return [1, other(partition), other(partition + 1)]
        }
        return (0..<min(Self.replicas, others)).map { other(partition + $0) }
    }

    private func state(_ image: MetadataImage) -> ControllerState {
        ControllerState(
            image: image, options: options, now: now, generator: SeededGenerator(seed: 2))
    }

    private func commit<Reply>(
        _ result: ControllerResult<Reply>, to state: inout ControllerState,
        and standby: inout MetadataImage
    ) throws {
        state.applySpeculatively(result)
        for record in result.records {
            let bytes = record.encoded()
            try standby.apply(MetadataRecord(decoding: bytes), at: standby.nextOffset)
        }
    }

    // MARK: Measuring

    /// Returns the resident set size after releasing free heap memory.
    private static func residentBytes() -> Int {
        trimHeap()
        return Int(residentMegabytes(of: getpid()) * 1e6)
    }

    /// Measures wall-clock and CPU time since its creation.
    private struct Stopwatch {
        private let start = SystemClock.now
        private let cpuStart = Self.cpuNanoseconds()

        var milliseconds: Double { (SystemClock.now - start).inMilliseconds }
        var cpuMilliseconds: Double { Double(Self.cpuNanoseconds() - cpuStart) / 1e6 }

        private static func cpuNanoseconds() -> Int64 {
            var time = timespec()
            clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
            return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
        }
    }
}
