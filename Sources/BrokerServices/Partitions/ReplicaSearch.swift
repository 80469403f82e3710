import Essentials
import NIOCore
import NodeCore
import Network
import Records
import Replicas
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
    private var recordSearch: RecordSearch
    /// The offsets to scan, limited to what the log held at the start.
    private var offsets = Offset(0)..<Offset(0)
    /// The next offset to scan.
    private var position = Offset(0)
    private var deadline = NIODeadline.distantFuture
    private var readBytes = 0
    /// The memory for the batches that pass between threads, and finally for the hits.
    private var reservation: MemoryBudget.Reservation?
    /// Cancels the wait for memory or for a worker.
    private var cancelWait: (() -> Void)?
    var suspendedRead: SuspendedRead<FilteredRead>?

    /// No step starts after this time, so that the caller sees progress.
    private static let maxTime = TimeAmount.milliseconds(250)
    private static let maxReadBytesPerStep = 8 << 20
    private static let maxKeptBytesPerStep = 1 << 20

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
        recordSearch = RecordSearch(
            request.filter, maxHits: request.maxHits, maxHitBytes: request.maxHitBytes)
    }

    func start() {
        withLeaderLog { log throws(Failure) in
            _ = try replica.latestOffset()
            let end = max(0, min(request.toOffset, replica.readableEnd(request.isolation)))
            position = min(max(request.fromOffset, log.logStartOffset), end)
            offsets = position..<end
            guard !offsets.isEmpty else { return finish(in: log) }
            let taken = replica.environment.memory.take(Self.maxKeptBytesPerStep, for: owner) {
                reservation in
                self.replica.eventLoop.execute { self.begin(with: reservation) }
            }
            switch taken {
            case .granted(let reservation): begin(with: reservation)
            case .queued(let waiter): cancelWait = { waiter.cancel() }
            }
        }
    }

    /// Drops the request; the completion is not called.
    func cancel() {
        completion = nil
        reservation = nil
        suspendedRead?.cancel()
        cancelWait.take()?()
    }

    private func begin(with reservation: MemoryBudget.Reservation) {
        withLeaderLog { log throws(Failure) in
            self.reservation = reservation
            deadline = replica.eventLoop.now + Self.maxTime
            try step(in: log)
        }
    }

    private func step(in log: Log) throws(Failure) {
        if let error = replica.repair.failure(at: position) { throw error }
        read(log, at: position) { () throws(LogError) in
            try log.readFiltered(
                from: position, below: offsets.upperBound,
                readable: replica.readableEnd(request.isolation), filter: request.filter,
                maxReadBytes: min(Self.maxReadBytesPerStep, request.maxScanBytes - readBytes),
                maxKeptBytes: reservation?.byteCount ?? 0)
        }
    }

    func restartRead() {
        withLeaderLog { log throws(Failure) in try step(in: log) }
    }

    func readFailed(_ failure: Failure) { complete(.failure(failure)) }

    func readCompleted(_ filtered: FilteredRead?, in log: Log) {
        withLeaderLog { log throws(Failure) in
            try scanBatches(filtered ?? FilteredRead(end: offsets.upperBound), of: log)
        }
    }

    private func scanBatches(_ filtered: FilteredRead, of log: Log) throws(Failure) {
        let rest = position..<offsets.upperBound
        let aborted = try abortedRecords(among: filtered, of: log)
        guard filtered.batches.readableBytes > 0 else {
            // Yield to the event loop, since any number of segments may be skipped at once.
            return replica.eventLoop.executeYielding {
                self.advance(past: filtered, stoppedAt: nil)
            }
        }
        let ticket = replica.environment.workers.perform(
            for: owner, maxBytes: Compression.maxDecompressedBytes, on: replica.eventLoop
        ) { [recordSearch] in
            Result { () throws(RecordError) -> (RecordSearch, Offset?) in
                var recordSearch = recordSearch
                let stop = try recordSearch.scan(
                    through: filtered.batches, at: rest, leavingOut: aborted)
                return (recordSearch, stop)
            }
        } then: { result in
            switch result {
            case .success((let recordSearch, let stop))?:
                self.recordSearch = recordSearch
                self.advance(past: filtered, stoppedAt: stop)
            case .failure(let error)?:
                self.complete(
                    .failure(
                        Failure(.corruptMessage, "failed to decode the stored records: \(error)"))
                )
            case nil: self.complete(.failure(self.replica.unavailable()))
            }
        }
        cancelWait = { ticket.cancel() }
    }

    private func abortedRecords(
        among filtered: FilteredRead, of log: Log
    ) throws(Failure) -> AbortedRecords {
        guard request.isolation == .committed, filtered.batches.readableBytes > 0 else {
            return AbortedRecords()
        }
        do throws(LogError) {
            return AbortedRecords(try log.abortedTransactions(from: position, below: filtered.end))
        } catch {
            throw replica.readFailed(error)
        }
    }

    /// - Parameter stop: the first offset of the kept batches that has not been scanned.
    private func advance(past filtered: FilteredRead, stoppedAt stop: Offset?) {
        withLeaderLog { log throws(Failure) in
            position = min(stop ?? filtered.end, offsets.upperBound)
            readBytes += filtered.readBytes
            guard position < offsets.upperBound, !recordSearch.isFull,
                readBytes < request.maxScanBytes,
                replica.eventLoop.now < deadline
            else { return finish(in: log) }
            try step(in: log)
        }
    }

    /// Runs `body` if the search is not cancelled and this replica still leads.
    private func withLeaderLog(_ body: (Log) throws(Failure) -> Void) {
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
        reservation?.resize(to: recordSearch.bytesOfHits)
        complete(
            .success(
                SearchOutcome(
                    hits: recordSearch.hits, nextOffset: position < end ? position : nil,
                    endOffset: end,
                    scannedBytes: log.approximateBytes(from: offsets.lowerBound, below: position),
                    remainingBytes: log.approximateBytes(from: position, below: end),
                    reservation: reservation)))
    }

    private func complete(_ result: Result<SearchOutcome, Failure>) {
        reservation = nil
        cancelWait = nil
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
