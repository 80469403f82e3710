import Essentials
import NIOCore
import NodeCore
import Network
import Records
import Replicas
import Replication
import Storage

/// One search request on a leader's log, split into short steps so that other work runs between them.
///
/// In each step a `DiskReads` thread filters part of the log, and `RecordWorkers` decompress and parse the remaining
/// batches. The replica's event loop only dispatches the work.
final class ReplicaSearch: LogReader, @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    private let request: SearchRequest
    let replica: Replica
    private let owner: ObjectIdentifier
    private var completion: ((Result<SearchOutcome, Failure>) -> Void)?
    private var found: RecordSearch
    /// The offsets to scan, limited to what the log held at the start.
    private var offsets = Offset(0)..<Offset(0)
    /// The next offset to scan.
    private var position = Offset(0)
    private var deadline = NIODeadline.distantFuture
    private var readBytes = 0
    /// The memory for the batches that pass between threads, and finally for the hits.
    private var share: MemoryBudget.Share?
    /// Cancels the wait for memory or for a worker.
    private var giveUp: (() -> Void)?
    var suspendedRead: SuspendedRead<SiftedBatches>?

    /// No step starts after this time, so that the caller sees progress.
    private static let maxTime = TimeAmount.milliseconds(250)
    private static let readBytesOfStep = 8 << 20
    private static let keptBytesOfStep = 1 << 20

    /// - Parameters:
    ///   - owner: the connection that the response goes to.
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
            _ = try replica.latestOffset()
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

    /// Drops the request; the completion is not called.
    func cancel() {
        completion = nil
        share = nil
        suspendedRead?.cancel()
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
        if let error = replica.repair.failure(at: position) { throw error }
        read(log, at: position) { () throws(LogError) in
            try log.sift(
                from: position, below: offsets.upperBound,
                readable: replica.readableEnd(request.isolation), filter: request.filter,
                maxReadBytes: min(Self.readBytesOfStep, request.maxScanBytes - readBytes),
                maxKeptBytes: share?.byteCount ?? 0)
        }
    }

    func restartRead() {
        attempt { log throws(Failure) in try step(in: log) }
    }

    func readFailed(_ failure: Failure) { complete(.failure(failure)) }

    func readCompleted(_ sifted: SiftedBatches?, in log: Log) {
        attempt { log throws(Failure) in
            try examine(sifted ?? SiftedBatches(end: offsets.upperBound), of: log)
        }
    }

    private func examine(_ sifted: SiftedBatches, of log: Log) throws(Failure) {
        let rest = position..<offsets.upperBound
        let aborted = try abortedRecords(among: sifted, of: log)
        guard sifted.batches.readableBytes > 0 else {
            // In a later turn, since any number of segments may be skipped at once.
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
                    .failure(
                        Failure(.corruptMessage, "failed to decode the stored records: \(error)"))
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

    /// - Parameter stop: the first offset of the kept batches that has not been scanned.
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

    /// Runs `body` if the search is not cancelled and this replica still leads.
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
