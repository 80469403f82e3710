package import Essentials

/// A log's largest epoch that is not above the requested one, and its end offset.
package struct EpochEnd: Hashable, Sendable {
    package var epoch: LeaderEpoch
    /// Exclusive: where the next epoch starts, or the log ends.
    package var endOffset: Offset

    package init(epoch: LeaderEpoch, endOffset: Offset) {
        self.epoch = epoch
        self.endOffset = endOffset
    }
}

/// The start offset of an epoch in a log.
package struct EpochStart: Hashable, Sendable {
    package var epoch: LeaderEpoch
    package var startOffset: Offset

    package init(epoch: LeaderEpoch, startOffset: Offset) {
        self.epoch = epoch
        self.startOffset = startOffset
    }
}

/// The metadata of one record batch; the driver keeps the bytes.
package struct BatchSpan: Hashable, Sendable {
    package var baseOffset: Offset
    /// Inclusive.
    package var lastOffset: Offset
    package var epoch: LeaderEpoch
    /// The voter set in the batch, if it is a voters control batch.
    package var voters: VoterSet?

    package init(
        baseOffset: Offset, lastOffset: Offset, epoch: LeaderEpoch, voters: VoterSet? = nil
    ) {
        self.baseOffset = baseOffset
        self.lastOffset = lastOffset
        self.epoch = epoch
        self.voters = voters
    }
}

/// A summary of a replica's log: its start and end offsets, and the start of each epoch.
///
/// R5: two logs that agree on an offset and its epoch are identical up to it (log matching), so this is enough to
/// compare them.
package struct LogState: Hashable, Sendable {
    /// The log start offset.
    package private(set) var startOffset: Offset
    /// The epoch of the record before `startOffset`; `none` if no prefix was ever removed.
    package private(set) var epochBeforeStart: LeaderEpoch
    /// The log end offset.
    package private(set) var endOffset: Offset
    /// Everything below is on stable storage; at most `endOffset`.
    package private(set) var durableEnd: Offset
    /// Strictly increasing in epoch and offset; every start is in `startOffset ..< endOffset`.
    package private(set) var epochs: [EpochStart]
    /// The number of truncations and resets, used to detect stale durability reports.
    package private(set) var truncations = 0

    /// Describes a fully durable log as found on disk.
    ///
    /// Returns `nil` unless `epochs` increases in epoch and offset, lies within the log and covers its start.
    package init?(
        startOffset: Offset, epochBeforeStart: LeaderEpoch = .none, endOffset: Offset,
        epochs: [EpochStart]
    ) {
        self.startOffset = startOffset
        self.epochBeforeStart = epochBeforeStart
        self.endOffset = endOffset
        self.durableEnd = endOffset
        self.epochs = epochs
        guard isValid else { return nil }
    }

    package static let empty: LogState = LogState()

    private init() {
        startOffset = 0
        epochBeforeStart = .none
        endOffset = 0
        durableEnd = 0
        epochs = []
    }

    /// The epoch of the last record, or of the last one removed.
    package var lastEpoch: LeaderEpoch { epochs.last?.epoch ?? epochBeforeStart }

    /// The largest epoch not above `epoch`, and where it ends (KIP-101, KIP-279).
    package func end(of epoch: LeaderEpoch) -> EpochEnd {
        // Binary search for the first entry above `epoch`.
        var low = 0
        var high = epochs.count
        while low < high {
            let middle = (low + high) / 2
            if epochs[middle].epoch <= epoch { low = middle + 1 } else { high = middle }
        }
        let endOffset = low < epochs.count ? epochs[low].startOffset : endOffset
        guard low > 0 else {
            return EpochEnd(
                epoch: epochBeforeStart <= epoch ? epochBeforeStart : .none,
                endOffset: startOffset)
        }
        return EpochEnd(epoch: epochs[low - 1].epoch, endOffset: endOffset)
    }

    /// Whether the records needed to find the divergence from a log that ends in `epoch` were removed.
    func hasRemovedEpoch(_ epoch: LeaderEpoch) -> Bool {
        startOffset > 0 && end(of: epoch).epoch == .none
    }

    /// Whether the snapshot's last record is or was in this log, so that the snapshot is a prefix of it.
    func containsEnd(of id: SnapshotID) -> Bool {
        guard id.endOffset >= startOffset, id.endOffset <= endOffset else { return false }
        return id.endOffset == 0 || epoch(before: id.endOffset) == id.epoch
    }

    /// The epoch of the last record below `offset`, which lies within the log.
    package func epoch(before offset: Offset) -> LeaderEpoch {
        epochs.last { $0.startOffset < offset }?.epoch ?? epochBeforeStart
    }

    /// Whether a log with this end is at least as up to date as this one (Raft, section 5.4.1).
    func isCovered(byLogEndingAt endOffset: Offset, epoch: LeaderEpoch) -> Bool {
        (epoch, endOffset) >= (lastEpoch, self.endOffset)
    }

    /// Whether this log is at least as up to date as a log with this end.
    package func isCovering(endOffset: Offset, epoch: LeaderEpoch) -> Bool {
        (lastEpoch, self.endOffset) >= (epoch, endOffset)
    }

    mutating func append(through lastOffset: Offset, epoch: LeaderEpoch) {
        invariant(lastOffset >= endOffset, "append to \(lastOffset) at the end \(endOffset)")
        invariant(epoch >= lastEpoch, "append of epoch \(epoch) after epoch \(lastEpoch)")
        if epochs.last?.epoch != epoch {
            epochs.append(EpochStart(epoch: epoch, startOffset: endOffset))
        }
        endOffset = lastOffset + 1
    }

    mutating func truncate(to offset: Offset) {
        invariant(
            offset >= startOffset && offset < endOffset,
            "truncation to \(offset) of a log from \(startOffset) to \(endOffset)")
        endOffset = offset
        durableEnd = min(durableEnd, offset)
        while let last = epochs.last, last.startOffset >= offset { epochs.removeLast() }
        truncations += 1
    }

    /// Discards all records; the log restarts at the end of a durable snapshot.
    mutating func reset(to offset: Offset, epochBefore: LeaderEpoch) {
        startOffset = offset
        endOffset = offset
        durableEnd = offset
        epochBeforeStart = epochBefore
        epochs = []
        truncations += 1
    }

    /// Removes the records below `offset`.
    mutating func advanceStart(to offset: Offset) {
        invariant(
            offset >= startOffset && offset <= endOffset,
            "log start to \(offset) in a log from \(startOffset) to \(endOffset)")
        epochBeforeStart = epoch(before: offset)
        var kept = epochs.filter { end(of: $0.epoch).endOffset > offset }
        if !kept.isEmpty { kept[0].startOffset = max(kept[0].startOffset, offset) }
        epochs = kept
        startOffset = offset
    }

    /// Sets `epochBeforeStart` from a snapshot that ends at the log start offset.
    mutating func restoreEpochBeforeStart(_ id: SnapshotID) {
        guard id.endOffset == startOffset, startOffset > 0, epochBeforeStart == .none,
            id.epoch <= epochs.first?.epoch ?? id.epoch
        else { return }
        epochBeforeStart = id.epoch
    }

    mutating func markDurable(to offset: Offset) {
        durableEnd = max(durableEnd, min(offset, endOffset))
    }

    /// Whether the invariants documented on the fields hold.
    package var isValid: Bool {
        guard startOffset >= 0, startOffset <= endOffset, durableEnd <= endOffset else {
            return false
        }
        if startOffset < endOffset {
            guard let first = epochs.first, first.startOffset == startOffset,
                first.epoch >= 0, first.epoch >= epochBeforeStart
            else { return false }
        } else if !epochs.isEmpty {
            return false
        }
        return zip(epochs, epochs.dropFirst()).allSatisfy {
            $0.epoch < $1.epoch && $0.startOffset < $1.startOffset
        } && (epochs.last.map { $0.startOffset < endOffset } ?? true)
    }
}
