import CommandSupport
import Essentials
import KafkaWire
import Millrace
import NIOCore
import Records
import Synchronization

/// Sends an accumulator's requests from one event loop.
///
/// It does not retry: after the first failed request, every method throws that request's error.
final class KafkaProducer: BenchProducer {
    private struct State {
        var accumulator: KafkaAccumulator
        var failure: (any Error)?
        var isFlushing = false
        var isSendScheduled = false
        var timer: (due: NIODeadline, task: Scheduled<Void>)?
        /// Resumed when a request completes.
        var waiters: [CheckedContinuation<Void, Never>] = []
    }

    private let client: KafkaBenchClient
    private let topic: KafkaTopic
    private let acks: Int16
    private let compression: Records.Compression
    /// The connection to each of the topic's leaders, and its Produce version.
    private let connections: [KafkaConnection]
    private let versions: [Int16]
    private let loop: any EventLoop
    private let state: Mutex<State>

    /// - Parameter connections: One for each of the topic's leaders, all on `loop`.
    init(
        client: KafkaBenchClient, topic: KafkaTopic, configuration: ProducerConfiguration,
        accumulator: KafkaAccumulator, connections: [KafkaConnection], loop: any EventLoop
    ) throws {
        self.client = client
        self.topic = topic
        acks =
            switch configuration.acks {
            case .all: -1
            case .leader: 1
            case .none: 0
            }
        compression =
            switch configuration.compression {
            case .none: .none
            case .gzip: .gzip
            case .snappy: .snappy
            case .lz4: .lz4
            case .zstd: .zstd
            }
        self.connections = connections
        versions = try connections.map { try $0.version(of: Kafka.Produce.self, in: 3...12) }
        self.loop = loop
        state = Mutex(State(accumulator: accumulator))
    }

    func enqueue(
        _ value: UnsafeRawBufferPointer, partition: Int32?, completion: Completion?
    ) throws -> Bool {
        let (isAccepted, wakes) = try state.withLock { state in
            if let failure = state.failure { throw failure }
            guard state.accumulator.hasFreeSpace else { return (false, false) }
            guard state.accumulator.append(value, partition: partition, completion: completion),
                !state.isSendScheduled
            else { return (true, false) }
            state.isSendScheduled = true
            return (true, true)
        }
        if wakes { loop.execute { self.sendDueRequests() } }
        return isAccepted
    }

    func waitUntilReady() async throws { try await wait { $0.hasFreeSpace } }

    func flush() async throws {
        state.withLock { $0.isFlushing = true }
        defer { state.withLock { $0.isFlushing = false } }
        try await wait { $0.bufferedBytes == 0 }
    }

    func close() async throws {
        defer { for connection in connections { connection.close() } }
        try await flush()
        guard acks == 0 else { return }
        // With acks=0, a broker reports an error only by closing the connection.
        for connection in connections { try await connection.apiVersions() }
    }

    func makeTail() async throws -> any BenchTail {
        guard let leader = topic.leaders.first(where: { $0.partitions.contains(0) }) else {
            throw KafkaFailure(action: "fetch \(topic.name)-0", code: .leaderNotAvailable)
        }
        let connection = try await client.connect(to: leader.address)
        let fetcher = try KafkaFetcher(
            connection, topic: topic.name, fetchBytes: 1 << 20,
            from: try await connection.offsets(.latest, of: [0], in: topic.name))
        return Tail(producer: self, connection: connection, fetcher: fetcher)
    }

    private struct Tail: BenchTail {
        let producer: KafkaProducer
        let connection: KafkaConnection
        var fetcher: KafkaFetcher

        mutating func next() async throws -> Bool {
            fetcher.resetStallTimeout()
            while let read = try await fetcher.next() {
                if read.records > 0 { return true }
                if let failure = producer.state.withLock({ $0.failure }) { throw failure }
            }
            return false
        }

        func close() { connection.close() }
    }

    /// Waits until `condition` holds, which the completion of requests must bring about.
    private func wait(until condition: @Sendable (KafkaAccumulator) -> Bool) async throws {
        // A flush or a full buffer ends the linger time.
        loop.execute { self.sendDueRequests() }
        while true {
            await withCheckedContinuation { continuation in
                state.withLock { state in
                    if state.failure != nil || condition(state.accumulator) {
                        continuation.resume()
                    } else {
                        state.waiters.append(continuation)
                    }
                }
            }
            let isDone = try state.withLock { state in
                if let failure = state.failure { throw failure }
                return condition(state.accumulator)
            }
            if isDone { return }
        }
    }

    // MARK: On the event loop

    private func sendDueRequests() {
        state.withLock { $0.isSendScheduled = false }
        var hasSent = false
        for leader in connections.indices {
            guard var request = state.withLock({ drainIfDue(leader, &$0) }) else { continue }
            send(&request.batches, bytes: request.bytes, to: leader)
            hasSent = true
        }
        // One request per broker at a time lets the loop read responses in between.
        if hasSent { scheduleSend() }
    }

    private func scheduleSend() {
        let wasScheduled = state.withLock { exchange(&$0.isSendScheduled, with: true) }
        if !wasScheduled { loop.execute { self.sendDueRequests() } }
    }

    /// Returns a leader's next request if it is due, and otherwise sets the timer for it.
    private func drainIfDue(
        _ leader: Int, _ state: inout State
    ) -> (batches: [KafkaAccumulator.Batch], bytes: Int)? {
        guard state.failure == nil,
            let due = state.accumulator.dueTime(of: leader, isFlushing: state.isFlushing)
        else { return nil }
        if due <= .now() { return state.accumulator.drain(leader) }
        guard due < state.timer?.due ?? .distantFuture else { return nil }
        state.timer?.task.cancel()
        let task = loop.scheduleTask(deadline: due) {
            self.state.withLock { $0.timer = nil }
            self.sendDueRequests()
        }
        state.timer = (due, task)
        return nil
    }

    private func send(_ batches: inout [KafkaAccumulator.Batch], bytes: Int, to leader: Int) {
        let partitions = batches.indices.map { index in
            Kafka.Produce.Request.Topic.Partition(
                partition: batches[index].partition,
                records: batches[index].builder.finish(compression: compression))
        }
        let request = Kafka.Produce.Request(
            acks: acks, timeoutMilliseconds: KafkaConnection.brokerTimeoutMilliseconds,
            topics: [.init(name: topic.name, partitions: partitions)])
        let sent = partitions.map(\.partition)
        let completions = batches.flatMap(\.completions)
        let (connection, version) = (connections[leader], versions[leader])
        let result =
            acks == 0
            ? connection.sendWithoutResponse(request, version: version)
            : connection.send(Kafka.Produce.self, request, version: version)
                .flatMapThrowing { try self.check($0, acknowledges: sent) }
        result.whenComplete { result in
            let failure: (any Error)? = if case .failure(let error) = result { error } else { nil }
            for completion in completions { completion(failure == nil) }
            let waiters = self.state.withLock { state in
                state.failure = state.failure ?? failure
                state.accumulator.complete(leader, bytes: bytes)
                return exchange(&state.waiters, with: [])
            }
            for waiter in waiters { waiter.resume() }
            self.scheduleSend()
        }
    }

    private func check(_ response: Kafka.Produce.Response, acknowledges sent: [Int32]) throws {
        let results = response.topics.flatMap(\.partitions)
        for result in results {
            guard let code = result.error else { continue }
            throw KafkaFailure(
                action: "produce to \(topic.name)-\(result.partition)", code: code,
                message: result.errorMessage)
        }
        guard results.map(\.partition).sorted() == sent.sorted() else {
            throw CommandFailure(
                "a Produce response does not match the partitions of its request; see the brokers' logs"
            )
        }
    }
}
