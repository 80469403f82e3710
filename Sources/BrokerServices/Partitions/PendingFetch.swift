package import Essentials
import NIOCore
package import NodeCore
import Records
package import Replicas

/// A fetch that waits until enough bytes are committed or its deadline passes (KIP-74).
///
/// It completes early if the broker is fenced or loses its controller, or if a follower may be stale, so that a long
/// poll never hides a lost leadership.
package final class PendingFetch: WaitingFetch, @unchecked Sendable {
    // Sendable: after `init`, used only on the replica's event loop.

    private let replica: Replica
    private let request: FetchRecordsRequest
    private let maxBytes: Int
    private let fetchPosition: FetchPosition?
    /// `nil` waits indefinitely.
    private let maxWait: Duration?
    private let owner: ObjectIdentifier
    private let brokerStatus: @Sendable () -> BrokerSessionStatus
    private let completion: @Sendable (Result<FetchOutcome, Failure>) -> Void
    private var phase = Phase.new
    /// Once set, the next read completes the fetch, whatever it returns.
    private var isExpired = false
    private var end = MonotonicTime.distantFuture
    /// When the fetch expires unless it is woken earlier.
    package private(set) var deadline = MonotonicTime.distantFuture
    /// The total time spent waiting, and the start of the current wait.
    private var idleTime = Duration.zero
    private var idleSince: MonotonicTime?

    private enum Phase {
        case new
        case reading(ReplicaRead)
        case waiting(WaitToken, for: WaitReason)
        /// Completed or cancelled.
        case done
    }

    private enum WaitReason {
        /// Fewer than `minBytes` are available.
        case records
        /// The replica's high watermark is below the request's `minHighWatermark`.
        case highWatermark
        /// The follower's high watermark is below the fetch offset, which the consumer reached on another replica.
        case position
    }

    /// How long a follower may take to reach the fetch offset; it usually takes milliseconds.
    private static let catchUpTimeout = Duration.milliseconds(500)

    /// `waitsForever` overrides the request's `maxWait`; `owner` is the connection that gets the response.
    package init(
        _ request: FetchRecordsRequest, from replica: Replica, maxBytes: Int,
        waitsForever: Bool = false, owner: ObjectIdentifier,
        brokerStatus: @escaping @Sendable () -> BrokerSessionStatus = { BrokerSessionStatus() },
        completion: @escaping @Sendable (Result<FetchOutcome, Failure>) -> Void
    ) {
        self.replica = replica
        self.request = request
        self.maxBytes = maxBytes
        fetchPosition = FetchPosition(request)
        maxWait = waitsForever ? nil : min(max(.zero, request.maxWait), .maxRequestWait)
        self.owner = owner
        self.brokerStatus = brokerStatus
        self.completion = completion
    }

    package func start() {
        guard case .new = phase else { return }
        isExpired = maxWait == .zero
        if let maxWait { end = replica.shard.now + maxWait }
        deadline = end
        tryComplete()
    }

    package func shouldExpire(now: MonotonicTime) -> Bool {
        if now >= deadline { return true }
        let brokerStatus = brokerStatus()
        // A fetch with `minHighWatermark` cannot get stale data, so it may keep waiting.
        if case .waiting(_, for: .highWatermark) = phase { return brokerStatus.isFenced }
        return brokerStatus.isFenced || brokerStatus.staleness > .zero
            || replica.stalenessError(now: now, isUnconfirmed: false) != nil
    }

    package func expire() {
        isExpired = true
        tryComplete()
    }

    package func cancel() {
        switch phase {
        case .new, .done: break
        case .reading(let read): read.cancel()
        case .waiting(let token, _): token.cancel()
        }
        markDone()
    }

    private func markDone() {
        phase = .done
        replica.shard.waitingFetches.remove(self)
    }

    private func tryComplete() {
        switch phase {
        // A running read completes the fetch, even past the deadline.
        case .reading, .done: return
        case .waiting(let token, _): token.cancel()
        case .new: break
        }
        if let start = idleSince { idleTime += replica.shard.now - start }
        idleSince = nil
        do throws(Failure) {
            if let (reason, offset) = try unmetCondition() {
                return wait(for: reason, beyond: offset + -1)
            }
            try replica.check(fetchPosition)
        } catch {
            return finish(.failure(error))
        }
        let read = ReplicaRead(
            of: replica, from: request.offset, maxBytes: maxBytes,
            currentLeaderEpoch: request.currentLeaderEpoch, isolation: request.isolation,
            byFollower: request.fromReplica, waitsForMemory: request.waitsForMemory, owner: owner
        ) { self.handleRead($0) }
        phase = .reading(read)
        read.start()
    }

    /// Returns the high watermark that the replica must reach before reading, or `nil` if it has.
    ///
    /// P21: a follower serves the minimum offset, waits, or fails at the deadline; it never returns older data.
    private func unmetCondition() throws(Failure) -> (WaitReason, Offset)? {
        let committedEnd = try replica.committedEnd(
            byFollower: request.fromReplica, currentLeaderEpoch: request.currentLeaderEpoch)
        if let minimum = request.minHighWatermark, committedEnd < minimum {
            guard !isExpired else {
                throw Failure(
                    .requestTimedOut,
                    "the high watermark of \(replica.name) on broker \(replica.environment.nodeID)"
                        + " is \(committedEnd), and did not reach \(minimum) in time;"
                        + " wait longer, or fetch from another replica")
            }
            return (.highWatermark, minimum)
        }
        if replica.leader == nil, committedEnd < request.offset {
            guard !isExpired else { throw replica.laggingError(request.offset) }
            return (.position, request.offset)
        }
        return nil
    }

    private func wait(for reason: WaitReason, beyond offset: Offset) {
        if case .position = reason {
            deadline = min(end, replica.shard.now + Self.catchUpTimeout)
        } else {
            deadline = end
        }
        idleSince = replica.shard.now
        replica.shard.waitingFetches.add(self)
        phase = .waiting(replica.whenReadable(beyond: offset) { self.tryComplete() }, for: reason)
    }

    private func handleRead(_ result: Result<FetchOutcome, Failure>) {
        guard case .success(let outcome) = result else { return finish(result) }
        // A read that stopped before the readable end has hit `maxBytes`, so waiting would add nothing.
        let end = outcome.end ?? request.offset
        if isExpired || outcome.batches.readableBytes >= min(request.minBytes, maxBytes)
            || end > request.offset && end < outcome.lastStableOffset ?? outcome.highWatermark
        {
            // The consumer must not mistake the end of a stale replica for the end of the partition.
            if outcome.end == nil,
                let staleness = replica.stalenessError(
                    now: replica.shard.now, isUnconfirmed: brokerStatus().staleness > .zero)
            {
                return finish(.failure(staleness))
            }
            finish(result)
        } else {
            wait(for: .records, beyond: max(request.offset, outcome.highWatermark))
        }
    }

    private func finish(_ result: Result<FetchOutcome, Failure>) {
        markDone()
        if case .success(let outcome) = result, outcome.batches.readableBytes > 0 {
            replica.environment.servedBytes.add(outcome.batches.readableBytes)
            replica.traffic.record(
                bytesOut: outcome.batches.readableBytes,
                recordsOut: RecordBatches.recordCount(of: outcome.batches))
        }
        let brokerStatus = brokerStatus()
        guard !brokerStatus.isFenced else {
            return completion(
                .failure(
                    Failure(
                        .notLeaderOrFollower,
                        "this broker is fenced and no longer leads any partition; refresh the metadata"
                            + " and retry at the leader")))
        }
        completion(
            result.map { outcome in
                var outcome = outcome
                outcome.stalenessMilliseconds = brokerStatus.stalenessMilliseconds
                outcome.idleTime = idleTime
                return outcome
            })
    }
}
