import CommandSupport
import Essentials
import KafkaWire
import Millrace
import NIOCore
import Records
import Synchronization

/// Sends an accumulator's requests from one event loop.
///
/// After a retriable error it pauses, finds the leaders again, and resends. After any other error, every method throws it.
final class KafkaProducer: BenchProducer {
    private typealias Route = (connection: KafkaConnection, version: Int16)

    private struct State {
        var accumulator: KafkaAccumulator
        /// The connection to each of the topic's leaders, and its Produce version.
        var routes: [Route]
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
    private let loop: any EventLoop
    private let state: Mutex<State>

    private static let maxAttempts = 50
    private static let retryBackoff = Duration.milliseconds(100)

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
        self.loop = loop
        state = Mutex(State(accumulator: accumulator, routes: try connections.map(Self.route)))
    }

    private var connections: [KafkaConnection] { state.withLock { $0.routes.map(\.connection) } }

    private static func route(over connection: KafkaConnection) throws -> Route {
        (connection, try connection.version(of: Kafka.Produce.self, in: 3...12))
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
        for (leader, route) in state.withLock({ $0.routes }).enumerated() {
            guard var batches = state.withLock({ drainIfDue(leader, &$0) }) else { continue }
            send(&batches, to: leader, over: route)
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
    ) -> [KafkaAccumulator.Batch]? {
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

    private func send(_ batches: inout [KafkaAccumulator.Batch], to leader: Int, over route: Route)
    {
        let partitions = batches.indices.map { index in
            Kafka.Produce.Request.Topic.Partition(
                partition: batches[index].partition,
                records: batches[index].attempt(compression: compression))
        }
        let request = Kafka.Produce.Request(
            acks: acks, timeoutMilliseconds: KafkaConnection.brokerTimeoutMilliseconds,
            topics: [.init(name: topic.name, partitions: partitions)])
        let sent = batches
        let result =
            acks == 0
            ? route.connection.sendWithoutResponse(request, version: route.version)
                .map { Set<Int32>() }
            : route.connection.send(Kafka.Produce.self, request, version: route.version)
                .flatMapThrowing { try self.partitionsToRetry(in: $0, to: sent) }
        result.whenComplete { self.complete(sent, to: leader, $0) }
    }

    private func complete(
        _ batches: [KafkaAccumulator.Batch], to leader: Int, _ result: Result<Set<Int32>, any Error>
    ) {
        let failure: (any Error)? = if case .failure(let error) = result { error } else { nil }
        let retried = (try? result.get()) ?? []
        let ended = batches.filter { !retried.contains($0.partition) }
        for completion in ended.lazy.flatMap(\.completions) { completion(failure == nil) }
        let needsRerouting = state.withLock { state in
            state.accumulator.complete(
                leader, ended: ended, retrying: batches.filter { retried.contains($0.partition) })
            return state.accumulator.needsRerouting
        }
        if needsRerouting, failure == nil { Task { await self.reroute() } }
        resume(after: failure)
    }

    private func resume(after failure: (any Error)?) {
        let waiters = state.withLock { state in
            state.failure = state.failure ?? failure
            return exchange(&state.waiters, with: [])
        }
        for waiter in waiters { waiter.resume() }
        scheduleSend()
    }

    /// Connects to the current leaders, and resumes with the batches that have failed.
    private func reroute() async {
        do {
            try await Task.sleep(for: Self.retryBackoff)
            let current = try await client.describeTopic(topic.name, isNew: false)
            var routes: [Route] = []
            for leader in current.leaders {
                routes.append(
                    try Self.route(over: try await client.connect(to: leader.address, on: loop)))
            }
            loop.execute { [routes] in
                let old = self.state.withLock { state in
                    state.accumulator.reroute(to: current)
                    return exchange(&state.routes, with: routes)
                }
                for route in old { route.connection.close() }
                self.resume(after: nil)
            }
        } catch {
            resume(after: error)
        }
    }

    private func partitionsToRetry(
        in response: Kafka.Produce.Response, to sent: [KafkaAccumulator.Batch]
    ) throws -> Set<Int32> {
        let results = response.topics.flatMap(\.partitions)
        guard results.map(\.partition).sorted() == sent.map(\.partition).sorted() else {
            throw CommandFailure(
                "a Produce response does not match the partitions of its request; see the brokers' logs"
            )
        }
        var retried: Set<Int32> = []
        for result in results {
            guard let code = result.error else { continue }
            // The batches after a failed one are out of sequence.
            guard code.isRetriable || code == .outOfOrderSequenceNumber,
                sent.allSatisfy({ $0.attempts < Self.maxAttempts })
            else {
                throw KafkaFailure(
                    action: "produce to \(topic.name)-\(result.partition)", code: code,
                    message: result.errorMessage)
            }
            retried.insert(result.partition)
        }
        return retried
    }
}
