import Configuration
package import Essentials
import NIOCore
import Replication
package import Storage

/// What clients read: at the partition's leader, or at a follower if they ask for that (KIP-392).
///
/// A follower gives out what it knows to be committed. Where that ends it lets its readers wait as a leader does, but
/// only while it is sure to hear of whatever comes next.
extension Replica {
    /// The epoch in which this replica serves clients now; `nil` if it doesn't.
    ///
    /// - Parameter byFollower: whether the client reads from a follower, too.
    package func servingEpoch(byFollower: Bool) -> LeaderEpoch? {
        leader?.leaderEpoch ?? (byFollower ? follower?.leaderEpoch : nil)
    }

    /// Returns the leader's high watermark, once it is known to be no lower than any earlier leader's (P19).
    package func latestOffset() throws(Failure) -> Offset {
        guard let latest = leader?.latestOffset else {
            throw Failure(
                .offsetNotAvailable,
                "the new leader of \(name) does not yet know how far its records are committed;"
                    + " try again in a moment")
        }
        return latest
    }

    /// Returns the high watermark for a client that wants to read.
    ///
    /// - Throws: why this replica can't serve it.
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

    /// The end, exclusive, of what clients may read.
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
        // Only a leader knows that there is no such offset.
        if leader == nil, offset > highWatermark { throw isBehind(offset) }
        guard offset >= log.logStartOffset, offset <= log.logEndOffset else {
            throw Failure(
                .offsetOutOfRange,
                "\(name) has offsets \(log.logStartOffset) to \(log.logEndOffset), not \(offset)")
        }
        if let error = repair.failure(at: offset) { throw error }
        return log
    }

    // MARK: Those who wait

    /// Calls `body` once, when the high watermark is past `offset` or the replica has another role.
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

    /// Wakes the readers that wait for what lies below `highWatermark`; all of them if that is `nil`.
    func wakeReaders(below highWatermark: Offset?) {
        guard !readers.tokens.isEmpty else { return }
        for reader in readers.takeDue(below: highWatermark) { reader.fire() }
    }

    // MARK: What followers can't know

    /// Why this follower may not hear of what is committed next; `nil` while it does, and for a leader.
    ///
    /// - Parameter isUnconfirmed: no controller has confirmed this broker for a session.
    package func doubt(now: MonotonicTime, isUnconfirmed: Bool) -> Failure? {
        guard leader == nil, let follower, let assignment else { return nil }
        let reason: String
        if isUnconfirmed {
            reason = "has lost touch with the controllers"
        } else if !assignment.isr.contains(environment.nodeID) {
            reason = "is not in sync"
        } else if environment.fetchers.silence(of: follower.leader, now: now) > Self.leaderPatience
        {
            reason = "has lost touch with the leader"
        } else {
            return nil
        }
        return Failure(
            .offsetNotAvailable,
            "the replica of \(name) on broker \(environment.nodeID) \(reason): there may be newer records;"
                + " go on at the leader, broker \(follower.leader)",
            currentLeader: currentLeader)
    }

    /// A connection to the leader that is lost for no longer than this is no reason to send readers away.
    private static let leaderPatience = Duration.seconds(1)

    /// What a follower tells a client that has read further elsewhere.
    package func isBehind(_ offset: Offset) -> Failure {
        Failure(
            .offsetNotAvailable,
            "the replica of \(name) on broker \(environment.nodeID) knows only what is below offset"
                + " \(highWatermark) to be committed, not yet \(offset); go on at the leader",
            currentLeader: currentLeader)
    }

    // MARK: Refusals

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

    /// Why this replica can't do what only a leader can.
    package func unavailable() -> Failure {
        if let offlineReason {
            return Failure(
                .kafkaStorageError, "the log of \(name) is offline on this broker: \(offlineReason)"
            )
        }
        switch phase {
        case .opening, .paused:
            return Failure(
                .leaderNotAvailable, "\(name) is still being recovered here; try again in a moment")
        case .open, .offline, .closed:
            return Failure(
                .notLeaderOrFollower,
                "this broker does not lead \(name); refresh the metadata and go to its leader",
                currentLeader: assignment?.leader == environment.nodeID ? nil : currentLeader)
        }
    }

    /// Who leads by the newest metadata that are known here.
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
    /// When there are so many, those that have given up are removed.
    private var limit = minLimit
    static let minLimit = 64

    mutating func add(_ reader: WaitToken) {
        tokens.append(reader)
        guard tokens.count >= limit else { return }
        tokens.removeAll { $0.isCancelled }
        limit = max(Self.minLimit, tokens.count * 2)
    }

    /// Takes out those that wait for what lies below `highWatermark`; all of them if that is `nil`.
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
