import Essentials
import Records

/// Derives a log's leader epochs from its batch headers and its epoch file, either of which may be corrupt.
///
/// No checksum covers a header's epoch. But epochs never decrease along a log, so a single outlier batch is corrupt.
/// Below the recovery point the checksummed file is authoritative, so a single batch that contradicts it is corrupt
/// too. If several do, the file belongs to another log.
struct EpochScan {
    private struct Run {
        var epoch: LeaderEpoch
        var startOffset: Offset
        var batchCount: Int
    }

    /// The file's epochs below `storedEpochsEnd`; empty without a checksummed file.
    private let known: EpochCache
    private let storedEpochsEnd: Offset
    private var runs: [Run] = []
    private var contradictions = 0

    init(known: EpochCache = EpochCache(), below end: Offset = 0) {
        var known = known
        known.truncate(to: end)
        self.known = known
        storedEpochsEnd = end
    }

    mutating func record(_ header: RecordBatchHeader) {
        if header.lastOffset < storedEpochsEnd {
            let epoch = known.epoch(at: header.lastOffset)
            if epoch != .none, epoch != header.leaderEpoch { contradictions += 1 }
        }
        // If it replaced the previous run, both batches would have no epoch and escape validation.
        guard header.leaderEpoch != .none else { return }
        var start = header.baseOffset
        while let last = runs.last, last.epoch > header.leaderEpoch {
            let before = runs.dropLast().last?.epoch ?? .none
            // Either the previous batch or this one is the outlier.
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

    /// The epoch of the last batch if no other batch confirms it.
    var unconfirmedLastEpoch: LeaderEpoch? {
        runs.last.flatMap { $0.batchCount == 1 ? $0.epoch : nil }
    }

    /// Whether the epoch file belongs to another log.
    var isFileFromOtherLog: Bool { contradictions > 1 }

    /// The epochs of all records, ignoring outliers.
    var epochs: EpochCache {
        var epochs = isFileFromOtherLog ? EpochCache() : known
        let end = epochs.entries.isEmpty ? 0 : storedEpochsEnd
        for run in runs where run.startOffset >= end {
            epochs.assign(run.epoch, startOffset: run.startOffset)
        }
        return epochs
    }
}
