import Essentials
import NIOCore
import Port
import Replication
import Storage

/// One read of committed batches for a consumer.
///
/// Waits for memory and for the disk, if it must, but not for records. On the replica's event loop only.
final class ReplicaRead: @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    private let replica: Replica
    private let offset: Offset
    private let maxBytes: Int
    private let currentLeaderEpoch: LeaderEpoch?
    private let isolation: ReadIsolation
    private let byFollower: Bool
    private let waitsForMemory: Bool
    private let owner: ObjectIdentifier
    private var completion: ((Result<FetchOutcome, Failure>) -> Void)?
    private var share: MemoryBudget.Share?
    private var waiter: MemoryBudget.Waiter?
    private var ticket: DiskReads.Ticket?

    /// - Parameters:
    ///   - byFollower: whether a follower is to serve the read, too.
    ///   - waitsForMemory: otherwise nothing is read if there is no memory for it now.
    ///   - owner: the connection that the answer goes to.
    ///   - completion: called once, unless the read is cancelled; before `start` returns if all is in
    ///     memory.
    init(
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

    func start() {
        attempt { () throws(Failure) in
            let (log, leaderEpoch) = try replica.readable(
                from: offset, currentLeaderEpoch: currentLeaderEpoch, byFollower: byFollower)
            let end = replica.readableEnd(isolation)
            guard offset < end else { return finish(nil) }
            guard let share = takeMemory() else {
                if !waitsForMemory { finish(nil) }
                return
            }
            try go(on: log, leaderEpoch) { () throws(LogError) in
                try log.readCached(
                    from: offset, below: end,
                    maxBytes: min(maxBytes, share.byteCount))
            }
        }
    }

    /// Nobody wants the answer any more.
    func cancel() {
        completion = nil
        waiter?.cancel()
        ticket?.cancel()
        share = nil
    }

    private func takeMemory() -> MemoryBudget.Share? {
        if let share { return share }
        guard waitsForMemory else {
            share = replica.environment.memory.takeNow(maxBytes, for: owner)
            return share
        }
        let taken = replica.environment.memory.take(maxBytes, for: owner) { share in
            self.replica.eventLoop.execute {
                guard self.completion != nil else { return }
                self.share = share
                self.start()
            }
        }
        switch taken {
        case .share(let share):
            self.share = share
            return share
        case .waits(let waiter):
            self.waiter = waiter
            return nil
        }
    }

    private func go(
        on log: Log, _ epoch: LeaderEpoch, _ read: () throws(LogError) -> LogRead<ReadBatches>
    ) throws(Failure) {
        let result: LogRead<ReadBatches>
        do throws(LogError) {
            result = try read()
        } catch {
            throw replica.readFailed(error, at: offset)
        }
        switch result {
        case .found(let batches):
            finish(batches)
        case .needsDisk(let cold):
            guard let disk = replica.opened?.disk else { throw replica.unavailable() }
            ticket = disk.reads.perform(
                cold, of: ObjectIdentifier(replica), on: replica.eventLoop
            ) { outcome in
                self.resume(outcome, log, epoch)
            }
        }
    }

    private func resume(
        _ outcome: ColdRead<ReadBatches>.Outcome, _ log: Log, _ epoch: LeaderEpoch
    ) {
        guard completion != nil else { return }
        // Another leader epoch, or another log: what was read may not be what is committed now.
        guard replica.log === log, replica.servingEpoch(byFollower: byFollower) == epoch else {
            return start()
        }
        attempt { () throws(Failure) in
            try go(on: log, epoch) { () throws(LogError) in try log.resume(outcome) }
        }
    }

    private func attempt(_ body: () throws(Failure) -> Void) {
        do throws(Failure) {
            try body()
        } catch {
            complete(.failure(error))
        }
    }

    private func finish(_ batches: ReadBatches?) {
        guard let log = replica.log,
            let leaderEpoch = replica.servingEpoch(byFollower: byFollower)
        else { return complete(.failure(replica.unavailable())) }
        var outcome = FetchOutcome(
            batches: ByteBuffer(), highWatermark: replica.committedEnd,
            logStartOffset: log.logStartOffset, leaderEpoch: leaderEpoch)
        if isolation == .committed { outcome.lastStableOffset = replica.readableEnd(isolation) }
        if let batches, batches.bytes.readableBytes > 0 {
            outcome.batches = batches.bytes
            outcome.end = batches.end
            outcome.lastEpoch = log.epoch(before: batches.end)
            outcome.share = share
            share?.resize(to: batches.bytes.readableBytes)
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
        share = nil
        completion?(result)
    }
}
