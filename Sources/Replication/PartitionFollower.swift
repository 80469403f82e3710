package import Essentials

/// The follower state machine of one partition in one leader epoch (KIP-101, KIP-279, KIP-595).
///
/// It decides what to fetch and how to handle each response. The driver performs the `Action` on the log and reports
/// the new offsets.
package struct PartitionFollower: Sendable {
    /// This partition's entry in the next fetch.
    package struct Position: Equatable, Sendable {
        package var leaderEpoch: LeaderEpoch
        package var offset: Offset
        package var lastFetchedEpoch: LeaderEpoch
        package var durableEnd: Offset
        package var logStartOffset: Offset
        package var highWatermark: Offset

        package init(
            leaderEpoch: LeaderEpoch, offset: Offset, lastFetchedEpoch: LeaderEpoch,
            durableEnd: Offset, logStartOffset: Offset, highWatermark: Offset
        ) {
            self.leaderEpoch = leaderEpoch
            self.offset = offset
            self.lastFetchedEpoch = lastFetchedEpoch
            self.durableEnd = durableEnd
            self.logStartOffset = logStartOffset
            self.highWatermark = highWatermark
        }
    }

    /// The leader's fetch response for this partition.
    package struct Response: Equatable, Sendable {
        package enum Content: Equatable, Sendable {
            /// Record batches from `fetchOffset` on; `nil` if there are none.
            case batches(Batches?)
            /// The logs diverge; carries the leader's end of the newest epoch that they may share.
            case diverging(EpochEnd)
            /// The position is outside the leader's log, which starts at `logStartOffset`.
            case outOfRange
        }
        package var leaderEpoch: LeaderEpoch
        /// The request's fetch offset.
        package var fetchOffset: Offset
        /// The request's last fetched epoch.
        package var lastFetchedEpoch: LeaderEpoch
        package var highWatermark: Offset
        package var logStartOffset: Offset
        package var content: Content

        package init(
            leaderEpoch: LeaderEpoch, fetchOffset: Offset, lastFetchedEpoch: LeaderEpoch,
            highWatermark: Offset, logStartOffset: Offset, content: Content
        ) {
            self.leaderEpoch = leaderEpoch
            self.fetchOffset = fetchOffset
            self.lastFetchedEpoch = lastFetchedEpoch
            self.highWatermark = highWatermark
            self.logStartOffset = logStartOffset
            self.content = content
        }
    }

    /// The offsets and epochs of a sequence of batches.
    package struct Batches: Equatable, Sendable {
        package var baseOffset: Offset
        package var endOffset: Offset
        package var firstEpoch: LeaderEpoch
        package var lastEpoch: LeaderEpoch

        package init(
            baseOffset: Offset, endOffset: Offset, firstEpoch: LeaderEpoch, lastEpoch: LeaderEpoch
        ) {
            self.baseOffset = baseOffset
            self.endOffset = endOffset
            self.firstEpoch = firstEpoch
            self.lastEpoch = lastEpoch
        }
    }

    package enum Action: Equatable, Sendable {
        /// The response is stale, duplicated or from another epoch.
        case ignore
        /// Append the batches, then report `appended`.
        case append
        /// Nothing to append, but the high watermark may have advanced.
        case nothingNew
        /// Truncate to this offset, then report `truncated`; this may remove only an empty epoch.
        case truncate(to: Offset)
        /// Truncate the log fully and restart it at this offset, then report `restarted`.
        case restart(at: Offset)
        /// The batches are invalid: discard them and fetch again.
        case refuse(Violation)
    }

    package enum Violation: Equatable, Sendable {
        /// The batches start below the fetch offset, or their offsets do not increase.
        case notContiguous
        /// A batch's epoch is newer than the leader's, or older than the log's last epoch.
        case impossibleEpoch(LeaderEpoch)
    }

    package let leader: NodeID
    package let leaderEpoch: LeaderEpoch
    package private(set) var logStartOffset: Offset
    package private(set) var logEndOffset: Offset
    package private(set) var durableEnd: Offset
    /// The newest epoch in the log, even if it has no records; `none` for an empty log.
    package private(set) var lastEpoch: LeaderEpoch
    /// The smaller of the leader's high watermark and the log end offset; only truncation lowers it.
    package private(set) var highWatermark: Offset
    /// The highest high watermark received in this epoch.
    private var leaderHighWatermark: Offset = 0

    package init(
        leader: NodeID, leaderEpoch: LeaderEpoch, logStartOffset: Offset, logEndOffset: Offset,
        durableEnd: Offset, lastEpoch: LeaderEpoch, highWatermark: Offset
    ) {
        invariant(
            logStartOffset <= logEndOffset && durableEnd <= logEndOffset
                && highWatermark <= logEndOffset,
            "start \(logStartOffset), hw \(highWatermark), durable \(durableEnd), end \(logEndOffset)"
        )
        self.leader = leader
        self.leaderEpoch = leaderEpoch
        self.logStartOffset = logStartOffset
        self.logEndOffset = logEndOffset
        self.durableEnd = durableEnd
        self.lastEpoch = lastEpoch
        self.highWatermark = max(highWatermark, logStartOffset)
    }

    package var position: Position {
        Position(
            leaderEpoch: leaderEpoch, offset: logEndOffset, lastFetchedEpoch: lastEpoch,
            durableEnd: durableEnd, logStartOffset: logStartOffset, highWatermark: highWatermark)
    }

    /// Validates a fetch response and returns the action to take.
    ///
    /// - Parameter epochEnd: returns the local log's end offset for an epoch.
    package mutating func received(
        _ response: Response, epochEnd: (LeaderEpoch) -> EpochEnd
    ) -> Action {
        // P9: a response counts only if its epochs and offset are still the current ones. The offset alone is not
        // enough: a truncated log can grow back to its old length.
        guard response.leaderEpoch == leaderEpoch, response.fetchOffset == logEndOffset,
            response.lastFetchedEpoch == lastEpoch
        else { return .ignore }
        switch response.content {
        case .diverging(let leaderEnd):
            // P7: truncate by leader epoch, never by high watermark. P8: a diverging response changes neither the high
            // watermark nor the log start offset.
            return truncation(for: leaderEnd, ownEnd: epochEnd(leaderEnd.epoch))
        case .outOfRange:
            // The local log ends below the leader's start, or is empty, or its newest epoch is older than all of the
            // leader's. Whenever epochs can be compared, the response is `diverging` instead.
            return .restart(at: response.logStartOffset)
        case .batches(let batches?):
            if let violation = violation(in: batches) { return .refuse(violation) }
            leaderHighWatermark = max(leaderHighWatermark, response.highWatermark)
            return .append
        case .batches(nil):
            leaderHighWatermark = max(leaderHighWatermark, response.highWatermark)
            raiseHighWatermark()
            return .nothingNew
        }
    }

    /// P10: batches must continue the log, with non-decreasing epochs no newer than the leader's.
    private func violation(in batches: Batches) -> Violation? {
        // An empty log that starts at the leader's log start offset may start inside a batch.
        let startsWithin = logStartOffset == logEndOffset && batches.endOffset > logEndOffset
        guard batches.baseOffset >= logEndOffset || startsWithin,
            batches.endOffset > batches.baseOffset
        else { return .notContiguous }
        guard batches.firstEpoch >= lastEpoch else {
            return .impossibleEpoch(batches.firstEpoch)
        }
        guard batches.lastEpoch >= batches.firstEpoch, batches.lastEpoch <= leaderEpoch else {
            return .impossibleEpoch(batches.lastEpoch)
        }
        return nil
    }

    // MARK: Reports from the driver

    package mutating func appended(to end: Offset, lastEpoch: LeaderEpoch) {
        invariant(end >= logEndOffset, "an append moved the log end from \(logEndOffset) to \(end)")
        invariant(lastEpoch <= leaderEpoch, "epoch \(lastEpoch) in a follower of \(leaderEpoch)")
        logEndOffset = end
        self.lastEpoch = lastEpoch
        raiseHighWatermark()
    }

    package mutating func madeDurable(to end: Offset) {
        // Ignore a flush that started before a truncation.
        guard end <= logEndOffset else { return }
        durableEnd = max(durableEnd, end)
    }

    package mutating func truncated(
        to end: Offset, durableEnd newDurableEnd: Offset, lastEpoch: LeaderEpoch
    ) {
        invariant(end <= logEndOffset, "truncated from \(logEndOffset) to \(end)")
        logEndOffset = end
        durableEnd = min(durableEnd, newDurableEnd, end)
        self.lastEpoch = lastEpoch
        // Only an unclean election lowers it (P2: every clean leader has all committed records).
        highWatermark = min(highWatermark, end)
    }

    package mutating func restarted(at start: Offset, durableEnd: Offset) {
        logStartOffset = start
        logEndOffset = start
        self.durableEnd = min(durableEnd, start)
        lastEpoch = .none
        highWatermark = start
    }

    package mutating func logStartMoved(to start: Offset) {
        logStartOffset = max(logStartOffset, min(start, logEndOffset))
        highWatermark = max(highWatermark, logStartOffset)
    }

    private mutating func raiseHighWatermark() {
        highWatermark = max(highWatermark, min(leaderHighWatermark, logEndOffset))
    }

    /// Traps if the state is inconsistent; the simulator calls it after every step.
    package func checkInvariants() {
        invariant(
            logStartOffset <= highWatermark && highWatermark <= logEndOffset
                && durableEnd <= logEndOffset,
            "start \(logStartOffset), hw \(highWatermark), durable \(durableEnd), end \(logEndOffset)"
        )
    }
}
