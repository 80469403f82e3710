import Configuration
package import Essentials
import NIOCore
import Replication
package import Storage

/// Client reads, from the leader or, on request, from a follower (KIP-392).
///
/// A follower serves what it knows to be committed, and lets readers wait only while it is sure to receive new records.
extension Replica {
    /// Returns the epoch in which this replica serves clients, if it does; `byFollower` allows a follower to serve.
    package func servingEpoch(byFollower: Bool) -> LeaderEpoch? {
        leader?.leaderEpoch ?? (byFollower ? follower?.leaderEpoch : nil)
    }

    /// Returns the leader's high watermark, once it is known to be no lower than any earlier leader's (P19).
    package func latestOffset() throws(Failure) -> Offset {
        guard let latest = leader?.latestOffset else {
            throw Failure(
                .offsetNotAvailable,
                "the new leader of \(name) does not know its high watermark yet;"
                    + " retry shortly")
        }
        return latest
    }

    /// Returns the high watermark, or throws if this replica cannot serve the client.
    package func committedEnd(
        byFollower: Bool, currentLeaderEpoch: LeaderEpoch?
    ) throws(Failure) -> Offset {
        eventLoop.preconditionInEventLoop()
        guard log != nil, let leaderEpoch = servingEpoch(byFollower: byFollower) else {
            throw unavailable()
        }
        try check(currentLeaderEpoch, against: leaderEpoch)
        return highWatermark
    }

    /// Returns the exclusive end of what clients may read; P13: the high watermark or the last stable offset.
    package func readableEnd(_ isolation: ReadIsolation) -> Offset {
        guard let log else { return 0 }
        switch isolation {
        case .uncommitted:
            return BrokenRule.readUncommitted.isBroken ? log.logEndOffset : highWatermark
        case .committed: return log.lastStableOffset(highWatermark: highWatermark)
        }
    }

    /// Returns the log, if a client may read it from `offset`.
    package func readable(
        from offset: Offset, currentLeaderEpoch: LeaderEpoch?, byFollower: Bool = false
    ) throws(Failure) -> Log {
        eventLoop.preconditionInEventLoop()
        guard let log, let leaderEpoch = servingEpoch(byFollower: byFollower) else {
            throw unavailable()
        }
        try check(currentLeaderEpoch, against: leaderEpoch)
        follower?.lastClientRead = shard.now
        // Only the leader can tell that an offset is out of range.
        if leader == nil, offset > highWatermark { throw laggingError(offset) }
        guard offset >= log.logStartOffset, offset <= log.logEndOffset else {
            throw Failure(
                .offsetOutOfRange,
                "\(name) has offsets \(log.logStartOffset) to \(log.logEndOffset), not \(offset)")
        }
        if let error = repair.failure(at: offset) { throw error }
        return log
    }

    // MARK: Waiting readers

    /// Calls `body` once, when the high watermark passes `offset` or the replica's role changes.
    package func whenReadable(beyond offset: Offset, _ body: @escaping () -> Void) -> WaitToken {
        eventLoop.preconditionInEventLoop()
        let token = WaitToken(offset: offset, body: body)
        if leader != nil || follower != nil, highWatermark <= offset {
            readers.add(token)
        } else {
            eventLoop.assumeIsolated().execute { token.fire() }
        }
        return token
    }

    /// Wakes the readers that wait at an offset below `highWatermark`, or all readers if it is `nil`.
    func wakeReaders(below highWatermark: Offset?) {
        guard !readers.tokens.isEmpty else { return }
        for reader in readers.takeDue(below: highWatermark) { reader.fire() }
    }

    // MARK: Stale followers

    /// Returns an error if this follower may miss new commits; always `nil` on a leader.
    ///
    /// - Parameter isUnconfirmed: whether no controller has confirmed this broker within the session timeout.
    package func stalenessError(now: MonotonicTime, isUnconfirmed: Bool) -> Failure? {
        guard leader == nil, let follower, let assignment else { return nil }
        let reason: String
        if isUnconfirmed {
            reason = "has lost contact with the controllers"
        } else if !assignment.isr.contains(environment.nodeID) {
            reason = "is not in sync"
        } else if environment.fetchers.timeDisconnected(id, leader: follower.leader, now: now)
            > Self.leaderContactTimeout
        {
            reason = "has lost contact with the leader"
        } else {
            return nil
        }
        return Failure(
            .offsetNotAvailable,
            "the replica of \(name) on broker \(environment.nodeID) \(reason): there may be newer records;"
                + " fetch from the leader, broker \(follower.leader)",
            currentLeader: currentLeader)
    }

    /// How long a follower may be disconnected from its leader before it redirects readers.
    private static let leaderContactTimeout = Duration.seconds(1)

    /// Returns a follower's error for a read beyond its high watermark.
    package func laggingError(_ offset: Offset) -> Failure {
        Failure(
            .offsetNotAvailable,
            "the replica of \(name) on broker \(environment.nodeID) has high watermark"
                + " \(highWatermark), and cannot serve offset \(offset) yet; fetch from the leader",
            currentLeader: currentLeader)
    }

    // MARK: Errors

    package func check(
        _ known: LeaderEpoch?, against epoch: LeaderEpoch
    ) throws(Failure) {
        guard let known, known != epoch else { return }
        if known < epoch {
            throw Failure(
                .fencedLeaderEpoch,
                "\(name) is in leader epoch \(epoch), not \(known); refresh the metadata",
                currentLeader: currentLeader)
        }
        throw Failure(
            .unknownLeaderEpoch,
            "\(name) is in leader epoch \(epoch) here, and \(known) is not known yet; try again")
    }

    /// Returns the error for a request that only the leader can serve.
    package func unavailable() -> Failure {
        if let offlineReason {
            return Failure(
                .kafkaStorageError, "the log of \(name) is offline on this broker: \(offlineReason)"
            )
        }
        switch phase {
        case .opening, .paused:
            return Failure(
                .leaderNotAvailable,
                "\(name) is still being recovered on this broker; retry shortly")
        case .open, .offline, .closed:
            return Failure(
                .notLeaderOrFollower,
                "this broker does not lead \(name); refresh the metadata and retry at the leader",
                currentLeader: assignment?.leader == environment.nodeID ? nil : currentLeader)
        }
    }

    /// The leader according to this broker's latest metadata.
    package var currentLeader: CurrentLeader? {
        guard let assignment, let leader = assignment.leader, let address = shard.addresses[leader]
        else { return nil }
        return CurrentLeader(
            id: leader, epoch: assignment.leaderEpoch, host: address.host, port: address.port,
            topic: id.topic)
    }
}

/// Clients that wait until a replica's high watermark has passed an offset.
struct WaitingReaders {
    private(set) var tokens: [WaitToken] = []
    /// The count at which cancelled waits are removed.
    private var limit = minLimit
    static let minLimit = 64

    mutating func add(_ reader: WaitToken) {
        tokens.append(reader)
        guard tokens.count >= limit else { return }
        tokens.removeAll { $0.isCancelled }
        limit = max(Self.minLimit, tokens.count * 2)
    }

    /// Removes and returns the readers that wait at an offset below `highWatermark`, or all if it is `nil`.
    mutating func takeDue(below highWatermark: Offset?) -> [WaitToken] {
        var due: [WaitToken] = []
        var waiting: [WaitToken] = []
        for reader in tokens where !reader.isCancelled {
            if highWatermark.map({ reader.offset < $0 }) ?? true {
                due.append(reader)
            } else {
                waiting.append(reader)
            }
        }
        tokens = waiting
        return due
    }
}
