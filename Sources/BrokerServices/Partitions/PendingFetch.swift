package import Essentials
import NIOCore
package import NodeCore
package import Replicas

/// One fetch that waits until enough committed bytes are there, or its time is up (KIP-74).
///
/// It also ends when its reader has to hear that no controller confirms this broker any more, so that a reader may
/// wait for long without being misled. For the same reason a follower lets nobody wait when it may not hear of what
/// comes next. Lives on its replica's event loop once started.
package final class PendingFetch: WaitingFetch, @unchecked Sendable {
    // Sendable: but for `init`, used on the replica's event loop only.

    private let replica: Replica
    private let request: FetchRecordsRequest
    private let maxBytes: Int
    private let lastRead: LastRead?
    /// `nil` waits as long as it takes.
    private let maxWait: Duration?
    private let owner: ObjectIdentifier
    private let standing: @Sendable () -> BrokerStanding
    private let completion: @Sendable (Result<FetchOutcome, Failure>) -> Void
    private var phase = Phase.new
    /// The time is up: the next read is answered, whatever it brings.
    private var isExpired = false
    private var end = MonotonicTime.distantFuture
    /// When the fetch has to be looked at, unless something happens earlier.
    package private(set) var deadline = MonotonicTime.distantFuture
    /// How long there was nothing to do, and since when that is so now.
    private var idleTime = Duration.zero
    private var idleSince: MonotonicTime?

    private enum Phase {
        case new
        case reading(ReplicaRead)
        case waiting(WaitToken, for: Lack)
        /// Answered, or given up.
        case done
    }

    /// What a fetch waits for.
    private enum Lack {
        /// There is not enough to read yet.
        case records
        /// The reader wants to know more to be committed than this replica does.
        case highWatermark
        /// The reader comes from a replica that knew more to be committed than this follower does.
        case position
    }

    /// How long a follower may take to hear of what its reader has read elsewhere.
    ///
    /// It is milliseconds as a rule.
    private static let patience = Duration.milliseconds(500)

    /// - Parameters:
    ///   - waitsForever: it waits as long as it takes, whatever the request says.
    ///   - owner: the connection that the answer goes to.
    ///   - standing: what this broker knows of its own place, at any time.
    package init(
        _ request: FetchRecordsRequest, from replica: Replica, maxBytes: Int,
        waitsForever: Bool = false, owner: ObjectIdentifier,
        standing: @escaping @Sendable () -> BrokerStanding = { BrokerStanding() },
        completion: @escaping @Sendable (Result<FetchOutcome, Failure>) -> Void
    ) {
        self.replica = replica
        self.request = request
        self.maxBytes = maxBytes
        lastRead = LastRead(request)
        maxWait = waitsForever ? nil : min(max(.zero, request.maxWait), .maxRequestWait)
        self.owner = owner
        self.standing = standing
        self.completion = completion
    }

    package func start() {
        guard case .new = phase else { return }
        isExpired = maxWait == .zero
        if let maxWait { end = replica.shard.now + maxWait }
        deadline = end
        attempt()
    }

    /// Whether the reader is to be answered now, even without records.
    package func isOver(now: MonotonicTime) -> Bool {
        if now >= deadline { return true }
        let standing = standing()
        // A reader that wants a certain high watermark, and no smaller one, has time.
        if case .waiting(_, for: .highWatermark) = phase { return standing.isFenced }
        return standing.isFenced || standing.unconfirmedTime > .zero
            || replica.doubt(now: now, isUnconfirmed: false) != nil
    }

    /// Answers with what there is.
    package func expire() {
        isExpired = true
        attempt()
    }

    /// Nobody wants the answer any more.
    package func cancel() {
        switch phase {
        case .new, .done: break
        case .reading(let read): read.cancel()
        case .waiting(let token, _): token.cancel()
        }
        conclude()
    }

    private func conclude() {
        phase = .done
        replica.shard.waitingFetches.remove(self)
    }

    private func attempt() {
        switch phase {
        // What is being read is answered when it is there, be the time up or not.
        case .reading, .done: return
        case .waiting(let token, _): token.cancel()
        case .new: break
        }
        if let start = idleSince { idleTime += replica.shard.now - start }
        idleSince = nil
        do throws(Failure) {
            if let (lack, offset) = try missing() {
                return wait(for: lack, beyond: offset + -1)
            }
            try replica.check(lastRead)
        } catch {
            return finish(.failure(error))
        }
        let read = ReplicaRead(
            of: replica, from: request.offset, maxBytes: maxBytes,
            currentLeaderEpoch: request.currentLeaderEpoch, isolation: request.isolation,
            byFollower: request.fromReplica, waitsForMemory: request.waitsForMemory, owner: owner
        ) { self.judge($0) }
        phase = .reading(read)
        read.start()
    }

    /// Up to where more has to be committed, as far as the replica knows, before anything is read; `nil` if that
    /// is so (P21: never older data than asked for).
    private func missing() throws(Failure) -> (Lack, Offset)? {
        let committedEnd = try replica.committedEnd(
            byFollower: request.fromReplica, currentLeaderEpoch: request.currentLeaderEpoch)
        if let wanted = request.minHighWatermark, committedEnd < wanted {
            guard !isExpired else {
                throw Failure(
                    .requestTimedOut,
                    "broker \(replica.environment.nodeID) knows only what is below offset \(committedEnd)"
                        + " of \(replica.name) to be committed, and has not heard of more up to"
                        + " \(wanted) in time; wait for longer, or ask another replica")
            }
            return (.highWatermark, wanted)
        }
        if replica.leader == nil, committedEnd < request.offset {
            guard !isExpired else { throw replica.isBehind(request.offset) }
            return (.position, request.offset)
        }
        return nil
    }

    private func wait(for lack: Lack, beyond offset: Offset) {
        if case .position = lack {
            deadline = min(end, replica.shard.now + Self.patience)
        } else {
            deadline = end
        }
        idleSince = replica.shard.now
        replica.shard.waitingFetches.add(self)
        phase = .waiting(replica.whenReadable(beyond: offset) { self.attempt() }, for: lack)
    }

    private func judge(_ result: Result<FetchOutcome, Failure>) {
        guard case .success(let outcome) = result else { return finish(result) }
        // What ends before all that may be read is all that fits: waiting brings no more of it.
        let end = outcome.end ?? request.offset
        if isExpired || outcome.batches.readableBytes >= min(request.minBytes, maxBytes)
            || end > request.offset && end < outcome.lastStableOffset ?? outcome.highWatermark
        {
            // The reader must not take the end of an old copy for that of the partition.
            if outcome.end == nil,
                let doubt = replica.doubt(
                    now: replica.shard.now, isUnconfirmed: standing().unconfirmedTime > .zero)
            {
                return finish(.failure(doubt))
            }
            finish(result)
        } else {
            wait(for: .records, beyond: max(request.offset, outcome.highWatermark))
        }
    }

    private func finish(_ result: Result<FetchOutcome, Failure>) {
        conclude()
        if case .success(let outcome) = result, outcome.batches.readableBytes > 0 {
            replica.environment.servedBytes.add(outcome.batches.readableBytes)
            replica.traffic.record(bytesOut: outcome.batches.readableBytes)
        }
        let standing = standing()
        guard !standing.isFenced else {
            return completion(
                .failure(
                    Failure(
                        .notLeaderOrFollower,
                        "this broker is fenced and leads nothing any more; refresh the metadata and go to"
                            + " the partition's leader")))
        }
        completion(
            result.map { outcome in
                var outcome = outcome
                outcome.unconfirmedMilliseconds = standing.unconfirmedMilliseconds
                outcome.idleTime = idleTime
                return outcome
            })
    }
}
