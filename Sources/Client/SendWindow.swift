internal import Essentials
internal import NIOCore

/// The batches of one partition between the accumulator and their end, in order, and which to send next.
///
/// A value without clock or network. Of numbered batches up to five are unanswered, as many as a broker
/// remembers of a producer: of each that is sent again, alone, it can say where it is. A broker takes a batch
/// only after the one before, so that requests which follow each other without waiting keep their order.
/// Batches without numbers wait for the answer to those before them.
///
/// Batches that wait leave in one request, which brokers append, sync and replicate with much less work than one
/// after the other. So once five are unanswered, and the partition is sent more than it takes at once, the next
/// ones gather until all answers are there.
///
/// Modes: *flowing*; *careful*, from the first failure on: what is under way comes to its end, and then the
/// oldest batch goes alone. Once that is in the log the others flow again. It begins careful, since a new
/// connection may let requests overtake each other. It is careful again after an idle time, since a broker that has
/// forgotten the producer accepts any sequence, and would let the second batch overtake a refused first one.
///
/// **A batch that is lost for good** leaves a gap in the numbers, behind which brokers take nothing. If it is
/// certain that neither it nor any behind it is in the log, these get its numbers. If not, they keep theirs:
/// the batch may be there after all. A broker that then refuses the oldest batch, sent alone, proves the gap,
/// and all that is left gets the numbers of a new epoch. As in Kafka (KIP-360), that can duplicate a batch if the
/// one before it has timed out and the partition has since forgotten both, as after compaction.
struct SendWindow<Batch> {
    /// As many batches as a broker remembers.
    static var maxCount: Int { 5 }
    /// A connection sends requests up to this size one after the other, and larger ones in turns.
    static var wholeRequestBytes: Int { 1 << 20 }
    /// For so long a gap has to be seen before batches that may have been received before get other numbers.
    ///
    /// A request that was given up may still lie in the broker's socket. A broker that has gone on answering for
    /// this long has read it.
    static var proofOfGap: TimeAmount { .seconds(1) }

    /// After this long without an acknowledgement the broker may have forgotten the producer.
    static var maxIdleTime: TimeAmount { .seconds(1) }

    struct Entry {
        var batch: Batch
        let recordCount: Int
        let byteCount: Int
        let createdAt: NIODeadline
        /// The number that it is sent with; `nil` before the first time, and for ever without numbers.
        fileprivate(set) var number: BatchNumber?
        /// Some attempt ended without a clear answer, so the records may be in the log.
        fileprivate(set) var isOutcomeUnknown = false
        fileprivate var state = State.waiting
        /// It travels in a request of its own, to tell which batch of several a broker refuses.
        fileprivate var goesAlone = false

        init(_ batch: Batch, recordCount: Int, byteCount: Int, createdAt: NIODeadline) {
            self.batch = batch
            self.recordCount = recordCount
            self.byteCount = byteCount
            self.createdAt = createdAt
        }

        /// It travels in several pieces, between which a smaller one could get ahead: nothing follows it.
        fileprivate var mayBeOvertaken: Bool { byteCount > wholeRequestBytes }

        fileprivate var isWaiting: Bool { if case .waiting = state { true } else { false } }

        fileprivate var request: Int? {
            if case .sent(let request) = state { request } else { nil }
        }
    }

    fileprivate enum State {
        /// To be sent, for the first time or again.
        case waiting
        case sent(request: Int)
        /// The batch's outcome, which is reported after those of all earlier batches.
        case over(Result<Int64, MillraceError>)
    }

    private enum Mode {
        case flowing
        /// The request, if any, that shows whether the leader takes batches.
        case careful(probe: Int?)
    }

    /// What became of a request.
    enum Answer {
        /// The offset of its first record; -1 if it is not known.
        case appended(Int64)
        /// Not now, but perhaps later; it may be in the log all the same if the outcome is unknown.
        case refused(isOutcomeUnknown: Bool)
        /// The broker misses a batch before this one, or does not know the producer.
        case outOfSequence
        /// Never; if several batches travelled, the error may be that of one of them.
        case failed(MillraceError, mayConcernOneBatch: Bool)
    }

    /// In order; the first is not over.
    var entries: [Entry] = []
    /// Whether the batches that are here have numbers.
    private(set) var isNumbered = false
    private var mode = Mode.careful(probe: nil)
    private var requestsUnderWay = 0
    private var lastRequest = 0
    private var numbers = BatchNumbers()
    /// What the log goes on with, unless a batch that may be in it is gone from here.
    private var logEnd: BatchNumber? = BatchNumber(epoch: 0, sequence: 0)
    /// Since when a broker has said that something is missing before the oldest batch.
    private var gapSeenAt: NIODeadline?
    private var acknowledgedAt = NIODeadline.distantPast
    private var isOutOfEpochs = false
    /// There were as many batches as may be: the next ones leave together, when these are over.
    private var isSaturated = false

    var isEmpty: Bool { entries.isEmpty }

    /// What may follow from the accumulator.
    var room: Accumulator.Room {
        if entries.isEmpty { return .anything }
        guard isNumbered, case .flowing = mode, !isSaturated else { return .nothing }
        return .fullBatches(Self.maxCount - entries.count)
    }

    /// Adds batches behind the others.
    ///
    /// - Parameter isNumbered: whether there is a producer id; counts if the window is empty.
    mutating func append(_ new: some Collection<Entry>, isNumbered: Bool) {
        if entries.isEmpty {
            self.isNumbered = isNumbered && !isOutOfEpochs
            if let first = new.first, first.createdAt > acknowledgedAt + Self.maxIdleTime {
                mode = .careful(probe: nil)
            }
        }
        entries.append(contentsOf: new)
        isSaturated = isSaturated || entries.count >= Self.maxCount
    }

    // MARK: Sending

    /// Whether `next` has something to send.
    var hasNext: Bool {
        if requestsUnderWay > 0 {
            guard isNumbered, case .flowing = mode,
                !entries.contains(where: { $0.mayBeOvertaken && $0.request != nil })
            else { return false }
        }
        return entries.contains(where: \.isWaiting)
    }

    /// The batches that leave now in one request, by their places among `entries`.
    mutating func next() -> (request: Int, batches: Range<Int>)? {
        guard hasNext else { return nil }
        if requestsUnderWay == 0 { takeBackNumbers() }
        guard let first = entries.firstIndex(where: \.isWaiting) else { return nil }
        let end = endOfRequest(from: first)
        if isNumbered {
            for index in first..<end where entries[index].number == nil {
                entries[index].number = numbers.take(entries[index].recordCount)
            }
        }
        lastRequest += 1
        requestsUnderWay += 1
        for index in first..<end { entries[index].state = .sent(request: lastRequest) }
        if case .careful = mode { mode = .careful(probe: lastRequest) }
        return (lastRequest, first..<end)
    }

    /// The batches that travel with the first one.
    private func endOfRequest(from first: Int) -> Int {
        var end = first + 1
        var byteCount = entries[first].byteCount
        guard mayHaveCompany(entries[first]) else { return end }
        while end < entries.count, entries[end].isWaiting, mayHaveCompany(entries[end]) {
            byteCount += entries[end].byteCount
            if isNumbered, byteCount > Self.wholeRequestBytes { break }
            end += 1
        }
        return end
    }

    private func mayHaveCompany(_ entry: Entry) -> Bool {
        guard isNumbered else { return !entry.goesAlone }
        // If it is in the log already, that is not where those that come with it will be.
        guard case .flowing = mode, !entry.isOutcomeUnknown else { return false }
        return !entry.goesAlone
    }

    /// While nothing is under way, numbers of batches that are certainly not in the log are free again.
    private mutating func takeBackNumbers() {
        guard isNumbered, var end = logEnd else { return }
        for entry in entries {
            if case .over(.success) = entry.state {
                if let number = entry.number, number.epoch == end.epoch {
                    end = number.after(entry.recordCount)
                }
            } else if entry.isOutcomeUnknown, !BrokenRule.renumberUnknown.isBroken {
                return
            }
        }
        for index in entries.indices where entries[index].isWaiting { entries[index].number = nil }
        numbers.takeBack(to: end)
    }

    // MARK: Answers

    /// Takes note of the answer to a request.
    ///
    /// - Returns: whether it is a reason to pause before anything is sent again. What is refused only because a
    ///   batch before it was is none.
    mutating func answered(_ request: Int, _ answer: Answer, now: NIODeadline) -> Bool {
        let batches = entries.indices.filter { entries[$0].request == request }
        guard !batches.isEmpty else { return false }
        requestsUnderWay -= 1
        let gapSeenAt = self.gapSeenAt.take()
        switch answer {
        case .appended(var offset):
            for index in batches {
                entries[index].state = .over(.success(offset))
                if offset >= 0 { offset += Int64(entries[index].recordCount) }
            }
            acknowledgedAt = now
            if requestsUnderWay == 0 { mode = .flowing }
            return false
        case .refused(let isOutcomeUnknown):
            for index in batches {
                entries[index].state = .waiting
                if isOutcomeUnknown { entries[index].isOutcomeUnknown = true }
            }
            mode = .careful(probe: nil)
            return true
        case .outOfSequence:
            for index in batches { entries[index].state = .waiting }
            guard case .careful(let probe) = mode, probe == request else {
                mode = .careful(probe: nil)
                return false
            }
            mode = .careful(probe: nil)
            noteGap(since: gapSeenAt ?? now, now: now)
            return true
        case .failed(let error, let mayConcernOneBatch):
            for index in batches {
                if mayConcernOneBatch, batches.count > 1 {
                    entries[index].state = .waiting
                    entries[index].goesAlone = true
                } else {
                    if error.isOutcomeUnknown { entries[index].isOutcomeUnknown = true }
                    entries[index].state = .over(.failure(error))
                }
            }
            mode = .careful(probe: nil)
            return false
        }
    }

    /// The oldest batch was sent alone, and the broker says that something is missing before it.
    private mutating func noteGap(since start: NIODeadline, now: NIODeadline) {
        guard start + Self.proofOfGap <= now || !entries.contains(where: \.isOutcomeUnknown) else {
            gapSeenAt = start
            return
        }
        if let oldest = entries.first, oldest.isWaiting, oldest.isOutcomeUnknown, let logEnd,
            oldest.number == logEnd
        {
            // Nothing is missing before it, so the broker may have this batch and no longer remember it, as after
            // compaction. With new numbers it and the ones after it would be written twice.
            let error = MillraceError(
                .outOfOrderSequenceNumber,
                "the partition no longer knows whether this batch was written",
                isOutcomeUnknown: true)
            for index in entries.indices
            where entries[index].isWaiting && entries[index].isOutcomeUnknown {
                entries[index].state = .over(.failure(error))
            }
            return
        }
        if numbers.beginEpoch() {
            logEnd = numbers.next
        } else {
            // 32,767 gaps are behind this partition: it goes on as if nobody gave out producer ids.
            isOutOfEpochs = true
            isNumbered = false
        }
        for index in entries.indices where entries[index].isWaiting { entries[index].number = nil }
    }

    /// Takes no more answers to what is under way, which may or may not be in the log.
    mutating func giveUpRequests() {
        for index in entries.indices {
            guard entries[index].request != nil else { continue }
            entries[index].state = .waiting
            entries[index].isOutcomeUnknown = true
        }
        requestsUnderWay = 0
        mode = .careful(probe: nil)
    }

    // MARK: Ends

    /// Gives up the batches that are not under way and were made at `time` or before.
    mutating func fail(
        createdUpTo time: NIODeadline = .distantFuture, _ error: @autoclosure () -> MillraceError
    ) {
        for index in entries.indices
        where entries[index].isWaiting && entries[index].createdAt <= time {
            entries[index].state = .over(.failure(error()))
        }
    }

    /// Takes out the oldest batches as far as they have come to their ends.
    mutating func takeOver() -> [(entry: Entry, result: Result<Int64, MillraceError>)] {
        var over: [(entry: Entry, result: Result<Int64, MillraceError>)] = []
        for entry in entries {
            guard case .over(let result) = entry.state else { break }
            over.append((entry, result))
            switch result {
            case .success:
                if let number = entry.number, number.epoch == numbers.next.epoch {
                    logEnd = number.after(entry.recordCount)
                }
            case .failure:
                if entry.isOutcomeUnknown { logEnd = nil }
            }
        }
        entries.removeFirst(over.count)
        if entries.isEmpty { isSaturated = false }
        return over
    }
}
