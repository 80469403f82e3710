import Coordination
package import Essentials

/// The reason why a share group is blocked in a partition (SG5).
package enum QueueBlockage: Equatable, Sendable {
    /// New records are not read, because the broker has reached its limit on unfinished records.
    case backlogLimit(unfinished: Int)
    /// New records are not read, because the metadata level does not allow a larger backlog.
    case metadataLevel(unfinished: Int)
    /// Consumers hold the maximum number of locks and acknowledge nothing.
    case lockLimit
    /// A consumer has renewed its lock for over an hour while other records of the key wait.
    case heldKey(offset: Offset, worker: String)
    case readFailure(String)
    case deadLetterFailure(String)

    /// How long a normally transient condition must last to count as a blockage.
    static let threshold = Duration.seconds(10)
}

/// An operation that has failed each time since `since`.
struct RepeatedFailure: Sendable {
    let since: MonotonicTime
    let latest: MonotonicTime
    let reason: String

    init(_ reason: String, at now: MonotonicTime, after earlier: RepeatedFailure?) {
        (since, latest, self.reason) = (earlier?.since ?? now, now, reason)
    }
}

extension QueuePartition {
    /// Consecutive records that one consumer acquired together.
    package struct Held: Equatable, Sendable {
        package var offset: Offset
        package var count: Int
        package var worker: String
        /// Milliseconds since 1970.
        package var since: Int64
        package var deliveries: Int32
    }

    /// The share-partition start offset: all records below it are finished.
    package var start: Offset { backlog.firstOffset ?? next }
    package var unfinishedCount: Int { backlog.count }
    /// The number of records blocked by an earlier record with the same key.
    package var behindKeyCount: Int { backlog.behindKeyCount }

    /// Returns the number of records known to be delayed.
    package func delayedCount(wallClock: Int64) -> Int {
        backlog.delayedCount(wallClock: wallClock)
    }

    package var held: [Held] {
        var runs: [Held] = []
        for entry in backlog.held {
            guard case .held(let worker, let since, _) = entry.state else { continue }
            if let last = runs.last, last.offset + Int64(last.count) == entry.offset,
                (last.worker, last.since, last.deliveries) == (worker, since, entry.deliveries)
            {
                runs[runs.count - 1].count += 1
            } else {
                runs.append(
                    Held(
                        offset: entry.offset, count: 1, worker: worker, since: since,
                        deliveries: entry.deliveries))
            }
        }
        return runs
    }

    func blockages(_ limits: QueueLimits, at time: Moment) -> [QueueBlockage] {
        var found: [QueueBlockage] = []
        let isStalled = time.now >= lastDelivery + QueueBlockage.threshold
        if backlog.heldCount >= Self.maxHeld {
            if isStalled { found.append(.lockLimit) }
        } else if isFull(limits), backlog.readyCount == 0 {
            // A backlog of ready or acquired records drains without intervention, so count only the others.
            let waiting =
                delayedCount(wallClock: time.wallClock) + behindKeyCount + backlog.deadCount
            if waiting >= Self.guaranteedBacklog
                || isStalled && waiting + backlog.heldCount >= Self.guaranteedBacklog
            {
                found.append(
                    limits.usesPages
                        ? .backlogLimit(unfinished: backlog.count)
                        : .metadataLevel(unfinished: backlog.count))
            }
        }
        for entry in behindKeyCount > 0 ? backlog.held : [] {
            guard case .held(let worker, let since, _) = entry.state,
                since < time.wallClock - QueueSettings.longest.milliseconds,
                backlog.hasSuccessor(entry)
            else { continue }
            found.append(.heldKey(offset: entry.offset, worker: worker))
            break
        }
        if let failure = deadLetterFailure, time.now >= failure.since + QueueBlockage.threshold {
            found.append(.deadLetterFailure(failure.reason))
        }
        return found
    }
}
