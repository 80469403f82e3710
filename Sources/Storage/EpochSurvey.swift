import Essentials
import Records

/// Finds out where a log's leader epochs begin, from the headers of its batches and from what its epoch
/// file says, either of which may have rotted.
///
/// No checksum covers the epoch in a batch's header. But epochs never fall along a log, so that a single
/// batch which stands out from those around it is the one that is wrong. And below the recovery point the
/// file was right when it was written, and has a checksum: a single batch that contradicts it is wrong,
/// too. Only when several do, it is not this log's file.
struct EpochSurvey {
    private struct Run {
        var epoch: LeaderEpoch
        var startOffset: Offset
        var batchCount: Int
    }

    /// What the file says of the records below `knownEnd`; empty without one that has a checksum.
    private let known: EpochCache
    private let knownEnd: Offset
    private var runs: [Run] = []
    private var contradictions = 0

    init(known: EpochCache = EpochCache(), below end: Offset = 0) {
        var known = known
        known.truncate(to: end)
        self.known = known
        knownEnd = end
    }

    /// Takes note of the next batch.
    mutating func note(_ header: RecordBatchHeader) {
        if header.lastOffset < knownEnd {
            let epoch = known.epoch(at: header.lastOffset)
            if epoch != .none, epoch != header.leaderEpoch { contradictions += 1 }
        }
        // Were it to take the place of the batch before, both would be of no epoch, and pass unchecked.
        guard header.leaderEpoch != .none else { return }
        var start = header.baseOffset
        while let last = runs.last, last.epoch > header.leaderEpoch {
            let before = runs.dropLast().last?.epoch ?? .none
            // Either the batch before stands out, or this one.
            guard last.batchCount == 1, before <= header.leaderEpoch else { return }
            runs.removeLast()
            if runs.isEmpty { start = last.startOffset }
        }
        if runs.last?.epoch == header.leaderEpoch {
            runs[runs.count - 1].batchCount += 1
        } else {
            runs.append(Run(epoch: header.leaderEpoch, startOffset: start, batchCount: 1))
        }
    }

    /// The epoch of the last batch, if no other has it: nothing that follows shows that its header is right.
    var loneLastEpoch: LeaderEpoch? { runs.last.flatMap { $0.batchCount == 1 ? $0.epoch : nil } }

    /// Whether the file can't be that of the batches that were noted.
    var isFileForeign: Bool { contradictions > 1 }

    /// The epoch of every record, whatever the header of a single batch says.
    var epochs: EpochCache {
        var epochs = isFileForeign ? EpochCache() : known
        let end = epochs.entries.isEmpty ? 0 : knownEnd
        for run in runs where run.startOffset >= end {
            epochs.assign(run.epoch, startOffset: run.startOffset)
        }
        return epochs
    }
}
