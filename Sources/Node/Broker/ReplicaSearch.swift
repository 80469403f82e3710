import Essentials
import NIOCore
import Port
import Records
import Replication
import Storage

/// One call of a search in a leader's log, as a row of short steps so that others have their turns between them.
///
/// In each step a thread of `DiskReads` sifts a part of the log, and `RecordWorkers` parse and unpack the batches that
/// it has kept, if there are any. The replica's event loop only hands the work on.
final class ReplicaSearch: @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    private let request: SearchRequest
    private let replica: Replica
    private let owner: ObjectIdentifier
    private var completion: ((Result<SearchOutcome, Failure>) -> Void)?
    private var found: RecordSearch
    /// What is looked through, as far as the log had it at the start.
    private var offsets = Offset(0)..<Offset(0)
    /// Everything below is done.
    private var position = Offset(0)
    private var deadline = NIODeadline.distantFuture
    private var readBytes = 0
    /// Stands for the batches that are kept from one thread to the next, and in the end for the hits.
    private var share: MemoryBudget.Share?
    /// Gives up what the search waits for.
    private var giveUp: (() -> Void)?

    /// No step begins after this time, so that the caller sees progress.
    private static let maxTime = TimeAmount.milliseconds(250)
    private static let readBytesOfStep = 8 << 20
    private static let keptBytesOfStep = 1 << 20

    /// - Parameters:
    ///   - owner: the connection that the answer goes to.
    ///   - completion: called once, unless the search is cancelled.
    init(
        _ request: SearchRequest, in replica: Replica, owner: ObjectIdentifier,
        completion: @escaping (Result<SearchOutcome, Failure>) -> Void
    ) {
        self.request = request
        self.replica = replica
        self.owner = owner
        self.completion = completion
        found = RecordSearch(
            request.filter, maxHits: request.maxHits, maxHitBytes: request.maxHitBytes)
    }

    func start() {
        attempt { log throws(Failure) in
            guard replica.leader?.latestOffset != nil else {
                throw Failure(
                    .offsetNotAvailable,
                    "the new leader of \(replica.name) does not yet know how far its records are"
                        + " committed; try again in a moment")
            }
            let end = max(0, min(request.toOffset, replica.readableEnd(request.isolation)))
            position = min(max(request.fromOffset, log.logStartOffset), end)
            offsets = position..<end
            guard !offsets.isEmpty else { return finish(in: log) }
            let taken = replica.environment.memory.take(Self.keptBytesOfStep, for: owner) {
                share in
                self.replica.eventLoop.execute { self.begin(with: share) }
            }
            switch taken {
            case .share(let share): begin(with: share)
            case .waits(let waiter): giveUp = { waiter.cancel() }
            }
        }
    }

    /// Nobody wants the answer any more.
    func cancel() {
        completion = nil
        share = nil
        giveUp.take()?()
    }

    private func begin(with share: MemoryBudget.Share) {
        attempt { log throws(Failure) in
            self.share = share
            deadline = replica.eventLoop.now + Self.maxTime
            try step(in: log)
        }
    }

    private func step(in log: Log) throws(Failure) {
        if let error = replica.badRecords.error(at: position, of: replica) { throw error }
        try go(on: log) { () throws(LogError) in
            try log.sift(
                from: position, below: offsets.upperBound,
                readable: replica.readableEnd(request.isolation), filter: request.filter,
                maxReadBytes: min(Self.readBytesOfStep, request.maxScanBytes - readBytes),
                maxKeptBytes: share?.byteCount ?? 0)
        }
    }

    private func go(
        on log: Log, _ sift: () throws(LogError) -> LogRead<SiftedBatches>
    ) throws(Failure) {
        let result: LogRead<SiftedBatches>
        do throws(LogError) {
            result = try sift()
        } catch {
            throw replica.readFailed(error, at: position)
        }
        switch result {
        case .found(let sifted):
            try examine(sifted ?? SiftedBatches(end: offsets.upperBound), of: log)
        case .needsDisk(let cold):
            guard let disk = replica.opened?.disk else { throw replica.unavailable() }
            let ticket = disk.reads.perform(
                cold, of: ObjectIdentifier(replica), on: replica.eventLoop
            ) { outcome in
                self.attempt { current throws(Failure) in
                    // The replica has moved to another directory meanwhile.
                    guard current === log else { return try self.step(in: current) }
                    try self.go(on: log) { () throws(LogError) in try log.resume(outcome) }
                }
            }
            giveUp = { ticket.cancel() }
        }
    }

    private func examine(_ sifted: SiftedBatches, of log: Log) throws(Failure) {
        let rest = position..<offsets.upperBound
        let aborted = try abortedRecords(among: sifted, of: log)
        guard sifted.batches.readableBytes > 0 else {
            // In a later turn, since any number of segments may be passed over at once.
            return replica.eventLoop.executeYielding { self.advance(past: sifted, stoppedAt: nil) }
        }
        let ticket = replica.environment.workers.perform(
            for: owner, maxBytes: Compression.maxDecompressedBytes, on: replica.eventLoop
        ) { [found] in
            Result { () throws(RecordError) -> (RecordSearch, Offset?) in
                var found = found
                let stop = try found.look(through: sifted.batches, at: rest, leavingOut: aborted)
                return (found, stop)
            }
        } then: { result in
            switch result {
            case .success((let found, let stop))?:
                self.found = found
                self.advance(past: sifted, stoppedAt: stop)
            case .failure(let error)?:
                self.complete(
                    .failure(Failure(.corruptMessage, "the stored records can't be read: \(error)"))
                )
            case nil: self.complete(.failure(self.replica.unavailable()))
            }
        }
        giveUp = { ticket.cancel() }
    }

    private func abortedRecords(
        among sifted: SiftedBatches, of log: Log
    ) throws(Failure) -> AbortedRecords {
        guard request.isolation == .committed, sifted.batches.readableBytes > 0 else {
            return AbortedRecords()
        }
        do throws(LogError) {
            return AbortedRecords(try log.abortedTransactions(from: position, below: sifted.end))
        } catch {
            throw replica.readFailed(error)
        }
    }

    /// - Parameter stop: where the batches that were kept have yet to be looked through.
    private func advance(past sifted: SiftedBatches, stoppedAt stop: Offset?) {
        attempt { log throws(Failure) in
            position = min(stop ?? sifted.end, offsets.upperBound)
            readBytes += sifted.readBytes
            guard position < offsets.upperBound, !found.isFull, readBytes < request.maxScanBytes,
                replica.eventLoop.now < deadline
            else { return finish(in: log) }
            try step(in: log)
        }
    }

    /// Goes on if the search is still wanted and this replica still leads.
    private func attempt(_ body: (Log) throws(Failure) -> Void) {
        guard completion != nil else { return }
        do throws(Failure) {
            guard let log = replica.log, replica.leader != nil else { throw replica.unavailable() }
            try body(log)
        } catch {
            complete(.failure(error))
        }
    }

    private func finish(in log: Log) {
        let end = offsets.upperBound
        share?.resize(to: found.bytesOfHits)
        complete(
            .success(
                SearchOutcome(
                    hits: found.hits, nextOffset: position < end ? position : nil, endOffset: end,
                    scannedBytes: log.approximateBytes(from: offsets.lowerBound, below: position),
                    remainingBytes: log.approximateBytes(from: position, below: end),
                    share: share)))
    }

    private func complete(_ result: Result<SearchOutcome, Failure>) {
        share = nil
        giveUp = nil
        completion.take()?(result)
    }
}

extension AbortedRecords {
    init(_ transactions: [AbortedTransaction]) {
        self.init()
        for transaction in transactions {
            add(
                producerID: transaction.producerID, from: transaction.firstOffset,
                to: transaction.lastOffset)
        }
    }
}
