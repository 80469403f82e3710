package import Essentials
package import Records

/// An aborted transaction, whose records read_committed consumers skip.
package struct AbortedTransaction: Sendable, Hashable {
    package var producerID: Int64
    /// The offset of its first record.
    package var firstOffset: Offset
    /// The offset of its marker.
    package var lastOffset: Offset
    /// The start of the oldest other open transaction, or else the offset after the marker.
    package var lastStableOffset: Offset

    package init(
        producerID: Int64, firstOffset: Offset, lastOffset: Offset, lastStableOffset: Offset
    ) {
        self.producerID = producerID
        self.firstOffset = firstOffset
        self.lastOffset = lastOffset
        self.lastStableOffset = lastStableOffset
    }
}

/// A partition's state for its idempotent and transactional producers.
///
/// T4: the state is a function of the log's batches, and so equal on the leader, on followers and after a restart. Only
/// `expire`, `evictProducers` and `forgetEndedTransactions` remove from it.
package struct ProducerStates: Sendable {
    struct OpenTransaction: Sendable, Hashable {
        var producerID: Int64
        var firstOffset: Offset
    }

    /// A transaction that ended with the marker at `lastOffset`.
    struct EndedTransaction: Sendable, Hashable {
        var firstOffset: Offset
        var lastOffset: Offset
    }

    package internal(set) var producers: [Int64: ProducerState] = [:]
    /// In start order.
    private(set) var open: [OpenTransaction] = []
    /// Transactions whose markers are not known to be committed, in marker order.
    var ended: [EndedTransaction] = []
    /// The offset after the last batch that changed anything; 0 for none.
    package internal(set) var end: Offset = 0
    /// The number of batches that contradicted the preceding state.
    package private(set) var contradictions = 0

    /// The number of producers above which some are evicted.
    package static let maxProducers = 100_000
    private var evictionThreshold = maxProducers

    package init() {}

    package var isEmpty: Bool { producers.isEmpty && ended.isEmpty }

    // MARK: From the log

    /// Applies a batch from the log, which is authoritative, and returns the transaction that it aborted, if any.
    ///
    /// - Parameter marker: the contents of a control batch.
    @discardableResult
    package mutating func apply(
        _ header: RecordBatchHeader, marker: TransactionMarker? = nil
    ) -> AbortedTransaction? {
        let id = header.producerID
        guard id >= 0 else { return nil }
        end = header.nextOffset
        defer { if producers.count > evictionThreshold { evictProducers() } }
        guard !header.isControl else { return end(of: id, header, marker) }
        var contradicts = false
        var opens = false
        producers[id, default: ProducerState()].change { state in
            let isFollowing = state.epoch == header.producerEpoch
            if header.producerEpoch < state.epoch {
                contradicts = true
            } else {
                contradicts =
                    isFollowing
                    ? !state.batches.isEmpty && header.baseSequence != state.nextSequence
                    : state.epoch >= 0 && header.baseSequence != 0
                state.begin(epoch: header.producerEpoch)
                // A batch without a sequence is never deduplicated.
                if header.baseSequence >= 0 { state.add(ProducerState.Batch(header)) }
            }
            state.lastTimestamp = header.maxTimestamp
            if header.isTransactional {
                // A batch that compaction has emptied has no undecided records.
                opens = state.transactionStart == nil && header.recordCount > 0
                if opens { state.transactionStart = header.baseOffset }
            } else if state.transactionStart != nil {
                contradicts = true
            }
        }
        if opens { open.append(OpenTransaction(producerID: id, firstOffset: header.baseOffset)) }
        if contradicts { contradictions += 1 }
        return nil
    }

    private mutating func end(
        of id: Int64, _ header: RecordBatchHeader, _ marker: TransactionMarker?
    ) -> AbortedTransaction? {
        var contradicts = false
        var start: Offset?
        producers[id, default: ProducerState()].change { state in
            contradicts =
                header.producerEpoch < state.epoch
                || marker.map { $0.coordinatorEpoch < state.coordinatorEpoch } ?? false
            state.begin(epoch: max(state.epoch, header.producerEpoch))
            if let marker {
                state.coordinatorEpoch = max(state.coordinatorEpoch, marker.coordinatorEpoch)
            }
            state.lastTimestamp = header.maxTimestamp
            start = state.transactionStart
            state.transactionStart = nil
        }
        if contradicts { contradictions += 1 }
        guard let start else { return nil }
        let index = open.partitioningIndex { $0.firstOffset >= start }
        if index < open.count, open[index].firstOffset == start { open.remove(at: index) }
        ended.append(EndedTransaction(firstOffset: start, lastOffset: header.lastOffset))
        guard marker?.outcome == .abort else { return nil }
        return AbortedTransaction(
            producerID: id, firstOffset: start, lastOffset: header.lastOffset,
            lastStableOffset: open.first?.firstOffset ?? header.nextOffset)
    }

    // MARK: The last stable offset

    /// Returns the high watermark, or the start of the first transaction without a committed marker if that is lower.
    ///
    /// T10: the LSO never falls while the high watermark does not, because transactions open above it.
    package func lastStableOffset(highWatermark: Offset) -> Offset {
        var stable = min(highWatermark, open.first?.firstOffset ?? .max)
        for transaction in ended where transaction.lastOffset >= highWatermark {
            stable = min(stable, transaction.firstOffset)
        }
        return stable
    }

    /// Forgets ended transactions whose markers are committed.
    package mutating func forgetEndedTransactions(highWatermark: Offset) {
        guard let first = ended.first, first.lastOffset < highWatermark else { return }
        ended.removeFirst(ended.partitioningIndex { $0.lastOffset >= highWatermark })
    }

    // MARK: Expiry

    /// Removes producers with no open transaction, no timestamp from `cutoff` on and no append from `limit` on.
    ///
    /// Timestamps alone are not enough, because clients choose them: a producer that writes old records is not idle.
    /// - Returns: the number removed.
    @discardableResult
    package mutating func expire(before cutoff: Int64, belowOffset limit: Offset) -> Int {
        let isIdle = { (state: ProducerState) in
            state.transactionStart == nil && state.lastTimestamp < cutoff
                && state.batches.last?.lastOffset ?? -1 < limit
        }
        let count = producers.values.count(where: isIdle)
        // A new dictionary, because one never gives back its capacity.
        if count > 0 { producers = producers.filter { !isIdle($0.value) } }
        return count
    }

    /// Evicts an eighth of the limit: the producers without an open transaction whose last batches are oldest.
    private mutating func evictProducers() {
        let idle = producers.filter { $0.value.transactionStart == nil }
            .map { (id: $0.key, last: $0.value.batches.last?.lastOffset ?? -1) }
            .sorted { $0.last < $1.last }
        for (id, _) in idle.prefix(Self.maxProducers / 8) { producers[id] = nil }
        // If too few could be evicted, avoid retrying with every batch.
        evictionThreshold = max(Self.maxProducers, producers.count + Self.maxProducers / 8)
    }

    package mutating func removeAll() {
        self = ProducerStates()
    }

    /// Restores a producer from a snapshot.
    mutating func restore(_ state: ProducerState, of id: Int64) {
        producers[id] = state
        guard let start = state.transactionStart else { return }
        let index = open.partitioningIndex { $0.firstOffset >= start }
        open.insert(OpenTransaction(producerID: id, firstOffset: start), at: index)
    }
}

extension ProducerStates: Equatable {
    /// Compares the producers and transactions, ignoring bookkeeping.
    package static func == (left: ProducerStates, right: ProducerStates) -> Bool {
        left.producers == right.producers && left.open == right.open && left.ended == right.ended
    }
}

extension ProducerState {
    /// Mutates the value in place.
    fileprivate mutating func change(_ body: (inout ProducerState) -> Void) {
        body(&self)
    }
}

extension ProducerState.Batch {
    init(_ header: RecordBatchHeader) {
        self.init(
            lastSequence: header.lastSequence, lastOffset: header.lastOffset,
            offsetDelta: header.lastOffsetDelta, timestamp: header.maxTimestamp)
    }
}

extension RecordBatchHeader {
    /// The sequence of the original last record, which compaction may have removed.
    var lastSequence: Int32 {
        ProducerSequence.advance(baseSequence, by: Int64(lastOffsetDelta))
    }
}
