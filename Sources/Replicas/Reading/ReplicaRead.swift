package import Essentials
import NIOCore
import Network
package import Storage

/// One read of committed batches for a consumer, which may wait for memory and the disk, but not for new records.
package final class ReplicaRead: LogReader, @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    package let replica: Replica
    private let offset: Offset
    private let maxBytes: Int
    private let currentLeaderEpoch: LeaderEpoch?
    private let isolation: ReadIsolation
    private let byFollower: Bool
    private let waitsForMemory: Bool
    private let owner: ObjectIdentifier
    private var completion: ((Result<FetchOutcome, Failure>) -> Void)?
    private var reservation: MemoryBudget.Reservation?
    private var waiter: MemoryBudget.Waiter?
    package var suspendedRead: SuspendedRead<ReadBatches>?

    /// - Parameters:
    ///   - byFollower: whether a follower may serve the read.
    ///   - waitsForMemory: otherwise nothing is read if there is no memory for it now.
    ///   - owner: the connection that the response goes to.
    ///   - completion: called once, unless the read is cancelled; before `start` returns if the data is cached.
    package init(
        of replica: Replica, from offset: Offset, maxBytes: Int, currentLeaderEpoch: LeaderEpoch?,
        isolation: ReadIsolation = .uncommitted, byFollower: Bool = false,
        waitsForMemory: Bool = true, owner: ObjectIdentifier,
        completion: @escaping (Result<FetchOutcome, Failure>) -> Void
    ) {
        self.replica = replica
        self.offset = offset
        self.maxBytes = maxBytes
        self.currentLeaderEpoch = currentLeaderEpoch
        self.isolation = isolation
        self.byFollower = byFollower
        self.waitsForMemory = waitsForMemory
        self.owner = owner
        self.completion = completion
    }

    package func start() {
        let log: Log
        do throws(Failure) {
            log = try replica.readable(
                from: offset, currentLeaderEpoch: currentLeaderEpoch, byFollower: byFollower)
        } catch {
            return readFailed(error)
        }
        let end = replica.readableEnd(isolation)
        guard offset < end else { return readCompleted(nil, in: log) }
        guard let reservation = reserveMemory() else {
            if !waitsForMemory { readCompleted(nil, in: log) }
            return
        }
        read(log, at: offset) { () throws(LogError) in
            try log.readCached(
                from: offset, below: end, maxBytes: min(maxBytes, reservation.byteCount))
        }
    }

    /// Drops the request; the completion is not called.
    package func cancel() {
        completion = nil
        waiter?.cancel()
        suspendedRead?.cancel()
        reservation = nil
    }

    private func reserveMemory() -> MemoryBudget.Reservation? {
        if let reservation { return reservation }
        guard waitsForMemory else {
            reservation = replica.environment.memory.reserveWithoutWaiting(maxBytes, for: owner)
            return reservation
        }
        let taken = replica.environment.memory.take(maxBytes, for: owner) { reservation in
            self.replica.eventLoop.execute {
                guard self.completion != nil else { return }
                self.reservation = reservation
                self.start()
            }
        }
        switch taken {
        case .granted(let reservation):
            self.reservation = reservation
            return reservation
        case .queued(let waiter):
            self.waiter = waiter
            return nil
        }
    }

    package func restartRead() { start() }

    package func readFailed(_ failure: Failure) { complete(.failure(failure)) }

    package func readCompleted(_ batches: ReadBatches?, in log: Log) {
        guard let leaderEpoch = replica.servingEpoch(byFollower: byFollower) else {
            return readFailed(replica.unavailable())
        }
        var outcome = FetchOutcome(
            batches: ByteBuffer(), highWatermark: replica.highWatermark,
            logStartOffset: log.logStartOffset, leaderEpoch: leaderEpoch)
        if isolation == .committed { outcome.lastStableOffset = replica.readableEnd(isolation) }
        if let batches, batches.bytes.readableBytes > 0 {
            outcome.batches = batches.bytes
            outcome.end = batches.end
            outcome.lastEpoch = log.epoch(before: batches.end)
            outcome.reservation = reservation
            reservation?.resize(to: batches.bytes.readableBytes)
        }
        if isolation == .committed, let end = outcome.end {
            do throws(LogError) {
                outcome.aborted = try log.abortedTransactions(from: offset, below: end)
            } catch {
                return complete(.failure(replica.readFailed(error)))
            }
        }
        complete(.success(outcome))
    }

    private func complete(_ result: Result<FetchOutcome, Failure>) {
        let completion = completion
        self.completion = nil
        reservation = nil
        completion?(result)
    }
}
