import Essentials

/// A log's producer state, with its snapshot and transaction index files.
struct LogProducers {
    var states = ProducerStates()
    var snapshots: ProducerSnapshots
    var transactions: TransactionIndexes

    init(directory: String, fileSystem: any FileSystem) {
        snapshots = ProducerSnapshots(directory: directory, fileSystem: fileSystem)
        transactions = TransactionIndexes(directory: directory, fileSystem: fileSystem)
    }

    /// Whether there is no state for a start to load.
    var isEmpty: Bool { states.isEmpty && transactions.isEmpty }

    /// Durably removes the snapshots above `end`.
    mutating func prepareTruncation(to end: Offset) throws(FileError) {
        try snapshots.removeAll(above: end)
    }
}

extension LogRecovery {
    /// Loads producer state from a snapshot and the batches after it.
    mutating func recoverProducerState() throws(LogError) {
        var found = LogProducers(directory: directory, fileSystem: fileSystem)
        defer { producers = found }
        guard config.tracksProducers else { return }
        let snapshots = producerFiles.filter { $0.hasSuffix(ProducerSnapshots.suffix) }
            .compactMap { SegmentName($0)?.baseOffset }.sorted()
        found.snapshots = ProducerSnapshots(
            directory: directory, fileSystem: fileSystem, offsets: snapshots)
        // Remove them before any append: they may describe records that were never acknowledged.
        try io { () throws(FileError) in try found.snapshots.removeAll(above: logEndOffset) }
        if report.outcome == .trusted, !checkpoint.hasProducers { return }
        var rebuild = ProducerRebuild(
            segments: segments, logEnd: logEndOffset, compactedTo: checkpoint.compactedTo)
        var indexes: TransactionIndexes? = found.transactions
        try rebuild.run(&found.snapshots, indexes: &indexes, noProducersFrom: noProducersFrom)
        found.states = rebuild.states
        found.states.forgetEndedTransactions(highWatermark: checkpoint.highWatermark)
        report.producersReplayedFrom = rebuild.replayedFrom
        if var indexes {
            indexes.reconcileFiles(
                found: producerFiles.filter { $0.hasSuffix(TransactionIndexes.suffix) }
                    .compactMap { SegmentName($0)?.baseOffset })
            found.transactions = indexes
        }
        // Write a snapshot, so that the next start replays less.
        if let start = rebuild.replayedFrom, start < segments.last?.baseOffset ?? 0 {
            let last = try rebuild.lastBatch(before: logEndOffset)
            found.snapshots.write(
                ProducerSnapshot(
                    of: found.states, at: logEndOffset,
                    lastBatch: last.map(ProducerSnapshot.LastBatch.init),
                    transactions: found.transactions.summaries))
        }
    }
}
