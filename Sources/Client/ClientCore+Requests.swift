import AdminProtos
import Essentials
import NIOCore
import RPC
import SwiftProtobuf

/// Requests to any broker or to a partition leader, with retries.
extension ClientCore {
    /// Waits until the topic's partitions are known.
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION` after `unknownTopicTimeout`, `NETWORK_EXCEPTION` after
    ///   `metadataTimeout`.
    func topic(_ name: String) async throws(MillraceError) -> ClusterMetadata.Topic {
        let start = now
        var failures = 0
        while true {
            let known: ClusterMetadata.Topic? = try await wait { done in
                self.addTopic(name)
                done(.success(self.metadata.topics[name]))
            }
            if let known { return known }
            let error: MillraceError? = try await wait { done in
                self.refresh { done(.success($0 ?? self.metadata.authorizationErrors[name])) }
            }
            let (topic, topicError): (ClusterMetadata.Topic?, String?) = try await wait { done in
                done(.success((self.metadata.topics[name], self.metadata.topicErrors[name])))
            }
            if let topic { return topic }
            if let error, !error.isRetriable { throw error }
            let isUnknown = error == nil && topicError == ErrorCode.unknownTopicOrPartition.name
            let timeout =
                isUnknown ? configuration.unknownTopicTimeout : configuration.metadataTimeout
            failures += 1
            let pause = backoff.delay(after: failures)
            let reason =
                error ?? Self.unknownTopic(name, topicError ?? ErrorCode.leaderNotAvailable.name)
            if now + .init(pause) > start + .init(timeout) { throw reason }
            configuration.onRetry?(reason)
            try await Self.sleep(pause)
        }
    }

    /// Sends a request to one broker after another, until it succeeds or fails permanently.
    ///
    /// If a bootstrap server is a controller that lacks the method, its brokers are tried instead.
    /// - Parameters:
    ///   - isIdempotent: Whether the request may be retried when its outcome is unknown.
    ///   - attemptTimeout: How long to wait for one broker before trying another.
    ///   - responseIfApplied: Receives the error of a retry, and returns a response if the error shows that an
    ///     earlier attempt succeeded.
    ///   - isFresh: Whether a response is up to date. A stale one is returned only if no broker has a fresh one.
    func callAnyBroker<Request: Message & Sendable, Response: Message & Sendable>(
        _ path: String, _ request: Request, returning: Response.Type = Response.self,
        timeout: Duration? = nil, isIdempotent: Bool = true,
        attemptTimeout: Duration = .seconds(2),
        responseIfApplied: (MillraceError) async -> Response? = { _ in nil },
        isFresh: (Response) -> Bool = { _ in true }
    ) async throws(MillraceError) -> Response {
        let deadline = now + .init(timeout ?? configuration.metadataTimeout)
        var failures = 0
        var mayBeApplied = false
        while true {
            var last: MillraceError?
            var fallback: Response?
            var addresses: [BrokerAddress] = try await wait { $0(.success(self.candidates())) }
            var known = Set(addresses)
            while !addresses.isEmpty {
                let address = addresses.removeFirst()
                // A stalled broker must not consume the whole timeout.
                let attempt =
                    isIdempotent ? min(deadline, now + .init(attemptTimeout)) : deadline
                switch try await call(path, request, at: address, until: attempt)
                    as Result<Response, Failure>
                {
                case .success(let response):
                    // Discover the other brokers, so that the client does not depend on the bootstrap list alone.
                    eventLoop.execute {
                        if self.metadata.brokers.isEmpty { self.refresh { _ in } }
                    }
                    if isFresh(response) { return response }
                    eventLoop.execute { self.markSuspect(address) }
                    fallback = response
                case .failure(let error):
                    if error.status == .unimplemented,
                        let brokers = await brokers(ofController: address, timeout: attemptTimeout)
                    {
                        addresses += brokers.filter { known.insert($0).inserted }
                        last =
                            last
                            ?? unreachable(
                                Failure(status: .unavailable, "\(address) is a controller"))
                        break
                    }
                    let isUnknown = error.leavesOutcomeUnknown
                    let canRetry = isIdempotent || !isUnknown
                    guard FailureKind(error) != .permanent, canRetry else {
                        let failure = MillraceError(
                            error, isOutcomeUnknown: !isIdempotent && isUnknown)
                        if mayBeApplied, let response = await responseIfApplied(failure) {
                            return response
                        }
                        throw failure
                    }
                    if isUnknown { mayBeApplied = true }
                    eventLoop.execute { self.markSuspect(address) }
                    // A slow broker is not reported as unreachable, because it may be waiting for a controller.
                    last =
                        error.isConnectionFailure && error.status != .deadlineExceeded
                        ? unreachable(error) : MillraceError(error)
                }
                if now >= deadline { break }
            }
            if let fallback { return fallback }
            failures += 1
            let pause = backoff.delay(after: failures)
            let reason = last ?? unreachable(nil)
            if now + .init(pause) >= deadline { throw reason }
            configuration.onRetry?(reason)
            try await Self.sleep(pause)
        }
    }

    /// Returns the unfenced brokers that the node at `address` knows, or `nil` unless it is a controller.
    private func brokers(
        ofController address: BrokerAddress, timeout: Duration
    ) async -> [BrokerAddress]? {
        let node = try? await callNode(
            address, MethodPath.describeNode, WireDescribeNodeRequest(),
            returning: WireDescribeNodeResponse.self, timeout: timeout)
        guard let node, node.role == "controller" else { return nil }
        return node.brokers.filter { !$0.fenced }.map {
            BrokerAddress(host: $0.host, port: Int($0.port))
        }
    }

    /// Sends a request to the partition leader, following leader changes.
    ///
    /// - Parameter request: Builds the request for a leader epoch.
    func callLeader<Request: Message & Sendable, Response: Message & Sendable>(
        of partition: Int32, in topicName: String, _ path: String,
        returning: Response.Type = Response.self, timeout: Duration? = nil,
        _ request: @Sendable (LeaderEpoch) -> Request
    ) async throws(MillraceError) -> Response {
        let deadline = now + .init(timeout ?? configuration.metadataTimeout)
        var failures = 0
        var hasRefreshed = false
        while true {
            let topic = try await topic(topicName)
            guard topic.partitions.indices.contains(Int(partition)) else {
                // The partition may have been created since the last metadata refresh.
                if !hasRefreshed {
                    hasRefreshed = true
                    try await refreshNow()
                    continue
                }
                throw Self.unknownPartition(partition, of: topicName, count: topic.partitions.count)
            }
            let leader = try await wait { done in
                done(.success(self.metadata.leader(of: partition, in: topicName)))
            }
            var last = MillraceError(
                .leaderNotAvailable, "partition \(topicName)-\(partition) has no leader")
            if let leader {
                switch try await call(
                    path, request(leader.epoch), at: leader.address, until: deadline)
                    as Result<Response, Failure>
                {
                case .success(let response):
                    return response
                case .failure(let error):
                    last = MillraceError(error)
                    guard FailureKind(error) != .permanent else { throw last }
                    let hasNewLeader = try await wait { done in
                        done(
                            .success(
                                self.updateLeader(from: error, of: partition, in: topicName)))
                    }
                    if hasNewLeader, now < deadline { continue }
                }
            }
            failures += 1
            let pause = backoff.delay(after: failures)
            if now + .init(pause) >= deadline { throw last }
            configuration.onRetry?(last)
            try await Self.sleep(pause)
            try await refreshNow()
        }
    }

    /// Refreshes the metadata, ignoring a failure to reach any broker.
    func refreshNow() async throws(MillraceError) {
        let _: Void = try await wait { done in self.refresh { _ in done(.success(())) } }
    }

    /// Sends a request to one node, without retries.
    func callNode<Request: Message & Sendable, Response: Message & Sendable>(
        _ address: BrokerAddress, _ path: String, _ request: Request,
        returning: Response.Type = Response.self, timeout: Duration? = nil
    ) async throws(MillraceError) -> Response {
        let deadline = now + .init(timeout ?? configuration.requestTimeout)
        switch try await call(path, request, at: address, until: deadline)
            as Result<Response, Failure>
        {
        case .success(let response): return response
        case .failure(let error): throw MillraceError(error)
        }
    }

    /// Makes one attempt and returns its result, throwing only if the client is closed or the task is cancelled.
    private func call<Request: Message & Sendable, Response: Message & Sendable>(
        _ path: String, _ request: Request, at address: BrokerAddress, until deadline: NIODeadline
    ) async throws(MillraceError) -> Result<Response, Failure> {
        let bytes: ByteBuffer
        do throws(Failure) {
            bytes = try ByteBuffer.encoding(request)
        } catch {
            return .failure(error)
        }
        let result: Result<ByteBuffer, Failure> = try await wait(
            whenCancelled: .cancelled.withUnknownOutcome
        ) { done in
            let remaining = Duration(deadline - self.now)
            let timeout = max(min(remaining, self.configuration.requestTimeout), .milliseconds(10))
            _ = self.connection(to: address).unary(path, [bytes], timeout: timeout) { result in
                guard self.isClosed, case .failure(let error) = result else {
                    return done(.success(result))
                }
                done(.failure(error.leavesOutcomeUnknown ? .closed.withUnknownOutcome : .closed))
            }
        }
        return result.flatMap { bytes in
            do throws(Failure) {
                return .success(try bytes.decoding(Response.self))
            } catch {
                return .failure(error)
            }
        }
    }

    static func unknownPartition(_ partition: Int32, of topic: String, count: Int) -> MillraceError
    {
        MillraceError(
            code: .unknownTopicOrPartition,
            message: "topic '\(topic)' has no partition \(partition); its partitions are"
                + " 0 to \(count - 1)")
    }

    static func sleep(_ pause: Duration) async throws(MillraceError) {
        do {
            try await Task.sleep(for: pause)
        } catch {
            throw .cancelled
        }
    }
}
