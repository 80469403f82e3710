import Coordination
package import Essentials

/// The reason why a share group is blocked in a partition (SG5).
package enum ShareGroupBlockage: Equatable, Sendable {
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

extension SharePartition {
    /// Consecutive records that one consumer acquired together.
    package struct AcquiredRange: Equatable, Sendable {
        package var offset: Offset
        package var count: Int
        package var consumer: String
        /// Milliseconds since 1970.
        package var since: Int64
        package var deliveries: Int32
    }

    /// The share-partition start offset: all records below it are finished.
    package var start: Offset { backlog.firstOffset ?? next }
    package var unfinishedCount: Int { backlog.count }
    /// The number of records blocked by an earlier record with the same key.
    package var blockedByKeyCount: Int { backlog.blockedByKeyCount }

    /// Returns the number of records known to be delayed.
    package func delayedCount(wallClock: Int64) -> Int {
        backlog.delayedCount(wallClock: wallClock)
    }

    package var acquired: [AcquiredRange] {
        var runs: [AcquiredRange] = []
        for entry in backlog.acquired {
            guard case .acquired(let worker, let since, _) = entry.state else { continue }
            if let last = runs.last, last.offset + Int64(last.count) == entry.offset,
                (last.consumer, last.since, last.deliveries) == (worker, since, entry.deliveryCount)
            {
                runs[runs.count - 1].count += 1
            } else {
                runs.append(
                    AcquiredRange(
                        offset: entry.offset, count: 1, consumer: worker, since: since,
                        deliveries: entry.deliveryCount))
            }
        }
        return runs
    }

    func blockages(_ limits: ShareGroupLimits, at time: CoordinatorTime) -> [ShareGroupBlockage] {
        var found: [ShareGroupBlockage] = []
        let isStalled = time.now >= lastDelivery + ShareGroupBlockage.threshold
        if backlog.acquiredCount >= Self.maxAcquired {
            if isStalled { found.append(.lockLimit) }
        } else if isFull(limits), backlog.readyCount == 0 {
            // A backlog of ready or acquired records drains without intervention, so count only the others.
            let waiting =
                delayedCount(wallClock: time.wallClock) + blockedByKeyCount + backlog.deadCount
            if waiting >= Self.guaranteedBacklog
                || isStalled && waiting + backlog.acquiredCount >= Self.guaranteedBacklog
            {
                found.append(
                    limits.usesPages
                        ? .backlogLimit(unfinished: backlog.count)
                        : .metadataLevel(unfinished: backlog.count))
            }
        }
        for entry in blockedByKeyCount > 0 ? backlog.acquired : [] {
            guard case .acquired(let worker, let since, _) = entry.state,
                since < time.wallClock - ShareGroupSettings.maxDuration.milliseconds,
                backlog.blocksLaterRecord(entry)
            else { continue }
            found.append(.heldKey(offset: entry.offset, worker: worker))
            break
        }
        if let failure = deadLetterFailure, time.now >= failure.since + ShareGroupBlockage.threshold
        {
            found.append(.deadLetterFailure(failure.reason))
        }
        return found
    }
}
