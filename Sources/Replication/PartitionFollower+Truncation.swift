package import Essentials

extension PartitionFollower {
    /// Returns the committed records that `action` removes; `nil` except after an unclean election.
    package func committedRecordsLost(by action: Action) -> Range<Offset>? {
        let end: Offset
        switch action {
        case .truncate(let offset): end = offset
        // Retention has deleted the records below.
        case .restart(let start): end = max(start, logStartOffset)
        case .ignore, .append, .nothingNew, .refuse: return nil
        }
        return end < highWatermark ? end..<highWatermark : nil
    }

    func truncation(for leaderEnd: EpochEnd, ownEnd: EpochEnd) -> Action {
        // P6: the log becomes a prefix of the leader's. If it lacks the leader's epoch, the records after its newest
        // older epoch cannot be the leader's. The next fetch then checks that older epoch.
        let common = min(leaderEnd.endOffset, ownEnd.endOffset, logEndOffset)
        guard ownEnd.epoch != .none, common >= logStartOffset else {
            return .restart(at: min(leaderEnd.endOffset, logStartOffset))
        }
        return .truncate(to: common)
    }
}
