package import Essentials
package import NIOCore
package import Records

/// Idempotent and transactional producer state.
extension Log {
    package var producerStates: ProducerStates { producers.states }

    /// Whether a start after a clean shutdown must load producer state.
    var hasProducers: Bool { !producers.isEmpty }

    // MARK: Leading

    /// Checks a client's batches against producer state, and identifies leading duplicates.
    package func admit(
        _ headers: [RecordBatchHeader], markersKeepEpoch: Bool = false
    ) throws(LogError) -> ProducerStates.Admission {
        do throws(ProducerError) {
            return try producers.states.admit(
                headers, logEnd: logEndOffset, markersKeepEpoch: markersKeepEpoch)
        } catch {
            throw .producer(error)
        }
    }

    /// Appends as leader, skipping the first `count` batches, which are duplicates.
    package func appendAsLeader(
        _ batches: ByteBuffer, _ headers: [RecordBatchHeader], after count: Int,
        leaderEpoch: LeaderEpoch
    ) throws(LogError) -> Range<Offset> {
        guard count > 0 else {
            return try appendAsLeader(batches, headers: headers, leaderEpoch: leaderEpoch)
        }
        var rest = batches
        rest.moveReaderIndex(forwardBy: headers.prefix(count).reduce(0) { $0 + $1.totalSize })
        return try appendAsLeader(
            rest.slice(), headers: Array(headers.dropFirst(count)), leaderEpoch: leaderEpoch)
    }

    /// The result of appending a transaction marker.
    package enum MarkerOutcome: Sendable, Hashable {
        case appended(Range<Offset>)
        /// An equivalent marker exists below this offset.
        case alreadyEnded(below: Offset)
    }

    /// Appends the marker that ends a producer's transaction in this log.
    ///
    /// - Parameters:
    ///   - producerEpoch: the producer's next epoch, larger than the transaction's unless `keepsEpoch`.
    ///   - timestamp: now, in milliseconds since 1970.
    package func appendMarker(
        _ marker: TransactionMarker, producerID: Int64, producerEpoch: Int16,
        keepsEpoch: Bool = false, timestamp: Int64, leaderEpoch: LeaderEpoch
    ) throws(LogError) -> MarkerOutcome {
        try checkWritable()
        let admission: ProducerStates.MarkerAdmission
        do throws(ProducerError) {
            admission = try producers.states.admit(
                marker, producerID: producerID, producerEpoch: producerEpoch, keepsEpoch: keepsEpoch
            )
        } catch {
            throw .producer(error)
        }
        guard admission == .append else { return .alreadyEnded(below: logEndOffset) }
        let batch = marker.batch(
            producerID: producerID, producerEpoch: producerEpoch, timestamp: timestamp)
        let headers: [RecordBatchHeader]
        do throws(RecordError) {
            headers = try RecordBatches.headers(of: batch)
        } catch {
            throw .refused(error)
        }
        return .appended(try appendAsLeader(batch, headers: headers, leaderEpoch: leaderEpoch))
    }

    // MARK: Transactions

    /// Returns the high watermark, or the start of the oldest transaction without a committed marker if that is lower.
    package func lastStableOffset(highWatermark: Offset) -> Offset {
        producers.states.forgetEndedTransactions(highWatermark: highWatermark)
        return producers.states.lastStableOffset(highWatermark: highWatermark)
    }

    /// Returns the aborted transactions that may have records in `offset..<end`.
    package func abortedTransactions(
        from offset: Offset, below end: Offset
    ) throws(LogError) -> [AbortedTransaction] {
        if unavailableReason == .closed { throw .closed }
        do throws(LogError) {
            return try producers.transactions.aborted(from: offset, below: end)
        } catch {
            guard case .unexpectedFile = error else { throw error }
            try rebuildTransactions()
            return try producers.transactions.aborted(from: offset, below: end)
        }
    }

    /// Rebuilds corrupt transaction indexes from the batches, and producer state if it is ahead of the log.
    private func rebuildTransactions() throws(LogError) {
        var rebuild = ProducerRebuild(
            segments: segments, logEnd: logEndOffset, compactedTo: compactedTo)
        var indexes: TransactionIndexes? = TransactionIndexes(
            directory: directory, fileSystem: fileSystem)
        try rebuild.run(&producers.snapshots, indexes: &indexes, noProducersFrom: .max)
        if producers.states.end > logEndOffset { producers.states = rebuild.states }
        guard var indexes else { return }
        indexes.reconcileFiles(found: producers.transactions.summaries.map(\.segment))
        producers.transactions = indexes
        // The snapshots that referred to the corrupt file were removed.
        writeProducerSnapshot(at: logEndOffset)
    }

    // MARK: Expiry

    /// Expires idle producers; see `ProducerStates.expire`.
    @discardableResult
    package func expireProducers(before cutoff: Int64, belowOffset limit: Offset) -> Int {
        guard unavailableReason == nil else { return 0 }
        return producers.states.expire(before: cutoff, belowOffset: limit)
    }

    // MARK: Updates

    /// Applies appended batches to producer state.
    ///
    /// - Parameter firstNew: the index of the first segment that was rolled for them.
    func updateProducers(
        _ batches: ByteBuffer, _ headers: [RecordBatchHeader], firstNew: Int
    ) {
        guard config.tracksProducers else { return }
        var number = firstNew
        var index = batches.readerIndex
        for header in headers {
            defer { index += header.totalSize }
            if number < segments.count, segments[number].baseOffset == header.baseOffset {
                writeProducerSnapshot(at: header.baseOffset)
                number += 1
            }
            guard header.producerID >= 0 else { continue }
            var marker: TransactionMarker?
            if header.isControl, header.totalSize <= ProducerRebuild.maxMarkerBytes {
                marker = batches.getSlice(at: index, length: header.totalSize)
                    .flatMap { TransactionMarker(ofBatch: $0) }
            }
            guard let aborted = producers.states.apply(header, marker: marker) else { continue }
            producers.transactions.append(
                aborted, to: segments[segmentIndex(for: header.baseOffset)].baseOffset)
        }
    }

    /// Writes a snapshot of the current producer state at `offset`.
    ///
    /// An empty state is written too, so that recovery need not scan older segments.
    func writeProducerSnapshot(at offset: Offset) {
        guard config.tracksProducers, offset > producers.snapshots.offsets.last ?? -1 else {
            return
        }
        let rebuild = ProducerRebuild(segments: segments, logEnd: offset)
        guard let last = try? rebuild.lastBatch(before: offset) else { return }
        producers.snapshots.write(
            ProducerSnapshot(
                of: producers.states, at: offset, lastBatch: ProducerSnapshot.LastBatch(last),
                transactions: producers.transactions.summaries))
    }

    /// Persists producer state so that the next start need not read batches.
    func closeProducers() {
        guard config.tracksProducers, !producers.isEmpty else { return }
        producers.transactions.retryFailedWrites()
        writeProducerSnapshot(at: logEndOffset)
    }

    /// Rolls producer state back to the log end offset after a truncation (T4).
    func rebuildProducers() throws(LogError) {
        guard config.tracksProducers else { return }
        do throws(LogError) {
            try producers.transactions.truncate(to: logEndOffset)
        } catch {
            guard case .unexpectedFile = error else { throw error }
            return try rebuildTransactions()
        }
        guard producers.states.end > logEndOffset else { return }
        var rebuild = ProducerRebuild(
            segments: segments, logEnd: logEndOffset, compactedTo: compactedTo)
        var none: TransactionIndexes?
        try rebuild.run(&producers.snapshots, indexes: &none, noProducersFrom: .max)
        producers.states = rebuild.states
    }

    /// Clears producer state after a full truncation, which has already removed the snapshots.
    func clearProducerState() {
        producers.transactions.removeAll(before: .max)
        producers.states.removeAll()
    }
}
