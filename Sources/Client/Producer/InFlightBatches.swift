import Essentials
import NIOCore

/// Tracks the unacknowledged batches of one partition in order, and decides which to send next.
///
/// This is a pure value without a clock or a network. With idempotence, up to five batches are in flight, which is as
/// many as a broker remembers per producer; it can therefore return the offset of any one that is retried alone. A
/// broker accepts batches only in sequence, so pipelined requests keep their order. Without idempotence, only one
/// request is in flight.
///
/// Waiting batches are sent in one request, which is much cheaper to append, sync and replicate than several. Once the
/// window is full, further batches therefore accumulate until all responses have arrived.
///
/// The modes are *pipelining* and *probing*. After a failure the window probes: it waits for the in-flight requests,
/// sends the oldest batch alone, and resumes pipelining once that is appended. It starts in probing mode, because a new
/// connection may reorder requests. It also probes after an idle period, because a broker that has expired the producer
/// accepts any sequence, and would let the second batch overtake a rejected first one.
///
/// **A permanently failed batch** leaves a sequence gap, after which brokers accept nothing. If neither that batch nor
/// any later one can be in the log, the later ones reuse its sequences. Otherwise they keep theirs, because the batch
/// may have been written. If a broker then rejects the oldest batch, sent alone, the gap is confirmed and the remaining
/// batches move to a new epoch. As in Kafka (KIP-360), this can duplicate a batch if its predecessor timed out and the
/// partition has since lost the producer state of both, for example through compaction.
struct InFlightBatches<Batch> {
    /// The number of batches that a broker remembers per producer.
    static var maxCount: Int { 5 }
    /// The largest request that a connection sends without interleaving it with others.
    static var maxUninterleavedBytes: Int { 1 << 20 }
    /// How long a gap must persist before batches with an unknown outcome get new sequences.
    ///
    /// A cancelled request may still be in the broker's socket buffer. A broker that keeps responding for this long has
    /// read it.
    static var gapConfirmationTime: TimeAmount { .seconds(1) }

    /// The time without an acknowledgement after which the broker may have expired the producer.
    static var maxIdleTime: TimeAmount { .seconds(1) }

    struct Entry {
        var batch: Batch
        let recordCount: Int
        let byteCount: Int
        let createdAt: NIODeadline
        /// `nil` before the first attempt, and always without idempotence.
        fileprivate(set) var sequence: EpochSequence?
        /// Whether an earlier attempt may have written the records.
        fileprivate(set) var isOutcomeUnknown = false
        fileprivate var state = State.waiting
        /// Whether the batch needs its own request, to isolate which batch a broker rejects.
        fileprivate var mustSendAlone = false

        init(_ batch: Batch, recordCount: Int, byteCount: Int, createdAt: NIODeadline) {
            self.batch = batch
            self.recordCount = recordCount
            self.byteCount = byteCount
            self.createdAt = createdAt
        }

        /// Whether a smaller request could overtake this one, so that nothing may be pipelined behind it.
        fileprivate var mayBeOvertaken: Bool { byteCount > maxUninterleavedBytes }

        fileprivate var isWaiting: Bool { if case .waiting = state { true } else { false } }

        fileprivate var request: Int? {
            if case .sent(let request) = state { request } else { nil }
        }
    }

    fileprivate enum State {
        /// Waiting for the first attempt or a retry.
        case waiting
        case sent(request: Int)
        /// The batch's outcome, which is reported after those of all earlier batches.
        case completed(Result<Int64, MillraceError>)
    }

    private enum Mode {
        case pipelining
        /// `probe` is the in-flight request, if any, that tests whether the leader accepts batches.
        case probing(probe: Int?)
    }

    /// The result of a request.
    enum Response {
        /// The base offset, or -1 if it is unknown.
        case appended(Int64)
        /// A retriable error.
        case retriable(isOutcomeUnknown: Bool)
        /// The broker is missing an earlier batch, or does not know the producer.
        case outOfSequence
        /// A permanent error, which may be caused by only one of the request's batches.
        case failed(MillraceError, mayBeBatchSpecific: Bool)
    }

    /// The batches, oldest first.
    var entries: [Entry] = []
    /// Whether the current batches have sequence numbers.
    private(set) var isIdempotent = false
    private var mode = Mode.probing(probe: nil)
    private var requestsInFlight = 0
    private var lastRequest = 0
    private var sequences = SequenceCounter()
    /// The sequence that the broker expects next; `nil` after a batch with an unknown outcome has been removed.
    private var expectedSequence: EpochSequence? = EpochSequence(epoch: 0, sequence: 0)
    /// When a broker first reported a gap before the oldest batch.
    private var gapSeenAt: NIODeadline?
    private var acknowledgedAt = NIODeadline.distantPast
    private var isOutOfEpochs = false
    /// Whether the window has been full, so that the next batches wait until it is empty.
    private var isSaturated = false

    var isEmpty: Bool { entries.isEmpty }

    /// What the accumulator may add.
    var capacity: RecordAccumulator.SendCapacity {
        if entries.isEmpty { return .anyBatch }
        guard isIdempotent, case .pipelining = mode, !isSaturated else { return .blocked }
        return .fullBatches(Self.maxCount - entries.count)
    }

    /// Appends batches.
    ///
    /// - Parameter isIdempotent: Whether there is a producer id. Takes effect only if the window is empty.
    mutating func append(_ new: some Collection<Entry>, isIdempotent: Bool) {
        if entries.isEmpty {
            self.isIdempotent = isIdempotent && !isOutOfEpochs
            if let first = new.first, first.createdAt > acknowledgedAt + Self.maxIdleTime {
                mode = .probing(probe: nil)
            }
        }
        entries.append(contentsOf: new)
        isSaturated = isSaturated || entries.count >= Self.maxCount
    }

    // MARK: Sending

    /// Whether `next` has something to send.
    var hasNext: Bool {
        if requestsInFlight > 0 {
            guard isIdempotent, case .pipelining = mode,
                !entries.contains(where: { $0.mayBeOvertaken && $0.request != nil })
            else { return false }
        }
        return entries.contains(where: \.isWaiting)
    }

    /// Starts the next request and returns its id and its range of `entries`.
    mutating func next() -> (request: Int, batches: Range<Int>)? {
        guard hasNext else { return nil }
        if requestsInFlight == 0 { reclaimSequences() }
        guard let first = entries.firstIndex(where: \.isWaiting) else { return nil }
        let end = endOfRequest(from: first)
        if isIdempotent {
            for index in first..<end where entries[index].sequence == nil {
                entries[index].sequence = sequences.take(entries[index].recordCount)
            }
        }
        lastRequest += 1
        requestsInFlight += 1
        for index in first..<end { entries[index].state = .sent(request: lastRequest) }
        if case .probing = mode { mode = .probing(probe: lastRequest) }
        return (lastRequest, first..<end)
    }

    /// Returns the exclusive end of the batches that can share a request with `first`.
    private func endOfRequest(from first: Int) -> Int {
        var end = first + 1
        var byteCount = entries[first].byteCount
        guard canShareRequest(entries[first]) else { return end }
        while end < entries.count, entries[end].isWaiting, canShareRequest(entries[end]) {
            byteCount += entries[end].byteCount
            if isIdempotent, byteCount > Self.maxUninterleavedBytes { break }
            end += 1
        }
        return end
    }

    private func canShareRequest(_ entry: Entry) -> Bool {
        guard isIdempotent else { return !entry.mustSendAlone }
        // If the batch is already in the log, its offset would not be contiguous with those of the others.
        guard case .pipelining = mode, !entry.isOutcomeUnknown else { return false }
        return !entry.mustSendAlone
    }

    /// Reclaims the sequences of batches that are certainly not in the log, while nothing is in flight.
    private mutating func reclaimSequences() {
        guard isIdempotent, var end = expectedSequence else { return }
        for entry in entries {
            if case .completed(.success) = entry.state {
                if let sequence = entry.sequence, sequence.epoch == end.epoch {
                    end = sequence.after(entry.recordCount)
                }
            } else if entry.isOutcomeUnknown, !BrokenRule.renumberUnknown.isEnabled {
                return
            }
        }
        for index in entries.indices where entries[index].isWaiting {
            entries[index].sequence = nil
        }
        sequences.rewind(to: end)
    }

    // MARK: Responses

    /// Applies the response to a request.
    ///
    /// - Returns: Whether to back off before retrying, which is false if the request failed only because an earlier one
    ///   did.
    mutating func handleResponse(_ request: Int, _ response: Response, now: NIODeadline) -> Bool {
        let batches = entries.indices.filter { entries[$0].request == request }
        guard !batches.isEmpty else { return false }
        requestsInFlight -= 1
        let gapSeenAt = self.gapSeenAt.take()
        switch response {
        case .appended(var offset):
            for index in batches {
                entries[index].state = .completed(.success(offset))
                if offset >= 0 { offset += Int64(entries[index].recordCount) }
            }
            acknowledgedAt = now
            if requestsInFlight == 0 { mode = .pipelining }
            return false
        case .retriable(let isOutcomeUnknown):
            for index in batches {
                entries[index].state = .waiting
                if isOutcomeUnknown { entries[index].isOutcomeUnknown = true }
            }
            mode = .probing(probe: nil)
            return true
        case .outOfSequence:
            for index in batches { entries[index].state = .waiting }
            guard case .probing(let probe) = mode, probe == request else {
                mode = .probing(probe: nil)
                return false
            }
            mode = .probing(probe: nil)
            handleGap(since: gapSeenAt ?? now, now: now)
            return true
        case .failed(let error, let mayBeBatchSpecific):
            for index in batches {
                if mayBeBatchSpecific, batches.count > 1 {
                    entries[index].state = .waiting
                    entries[index].mustSendAlone = true
                } else {
                    if error.isOutcomeUnknown { entries[index].isOutcomeUnknown = true }
                    entries[index].state = .completed(.failure(error))
                }
            }
            mode = .probing(probe: nil)
            return false
        }
    }

    /// Handles a sequence gap that the broker reported for the oldest batch, sent alone.
    private mutating func handleGap(since start: NIODeadline, now: NIODeadline) {
        guard
            start + Self.gapConfirmationTime <= now || !entries.contains(where: \.isOutcomeUnknown)
        else {
            gapSeenAt = start
            return
        }
        if let oldest = entries.first, oldest.isWaiting, oldest.isOutcomeUnknown,
            let expectedSequence,
            oldest.sequence == expectedSequence
        {
            // No earlier batch is missing, so the broker may have this batch without its producer state, for example
            // after compaction. New sequences would write this batch and the following ones twice.
            let error = MillraceError(
                .outOfOrderSequenceNumber,
                "the partition has lost the producer state; this batch may have been written",
                isOutcomeUnknown: true)
            for index in entries.indices
            where entries[index].isWaiting && entries[index].isOutcomeUnknown {
                entries[index].state = .completed(.failure(error))
            }
            return
        }
        if sequences.bumpEpoch() {
            expectedSequence = sequences.next
        } else {
            // All 32,767 epochs are used up, so the partition continues without idempotence.
            isOutOfEpochs = true
            isIdempotent = false
        }
        for index in entries.indices where entries[index].isWaiting {
            entries[index].sequence = nil
        }
    }

    /// Requeues the in-flight batches with an unknown outcome, and ignores their responses.
    mutating func abandonRequests() {
        for index in entries.indices {
            guard entries[index].request != nil else { continue }
            entries[index].state = .waiting
            entries[index].isOutcomeUnknown = true
        }
        requestsInFlight = 0
        mode = .probing(probe: nil)
    }

    // MARK: Completion

    /// Fails the waiting batches that were created at or before `time`.
    mutating func fail(
        createdUpTo time: NIODeadline = .distantFuture, _ error: @autoclosure () -> MillraceError
    ) {
        for index in entries.indices
        where entries[index].isWaiting && entries[index].createdAt <= time {
            entries[index].state = .completed(.failure(error()))
        }
    }

    /// Removes and returns the completed batches at the front of the window.
    mutating func takeCompleted() -> [(entry: Entry, result: Result<Int64, MillraceError>)] {
        var completed: [(entry: Entry, result: Result<Int64, MillraceError>)] = []
        for entry in entries {
            guard case .completed(let result) = entry.state else { break }
            completed.append((entry, result))
            switch result {
            case .success:
                if let sequence = entry.sequence, sequence.epoch == sequences.next.epoch {
                    expectedSequence = sequence.after(entry.recordCount)
                }
            case .failure:
                if entry.isOutcomeUnknown { expectedSequence = nil }
            }
        }
        entries.removeFirst(completed.count)
        if entries.isEmpty { isSaturated = false }
        return completed
    }
}
