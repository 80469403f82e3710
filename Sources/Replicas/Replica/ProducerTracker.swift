package import Essentials
import Logging
package import NIOCore
import Records
import Replication
import Storage
import Synchronization
import Transactions

/// Decides when a replica expires idle producers.
///
/// A producer is idle if its newest timestamp is older than `expiration`, and this process has not seen it append for
/// as long. So neither a clock step nor a client's timestamp expires an active producer, and restarts do not keep idle
/// ones forever. Replicas may expire a producer at different times.
struct ProducerExpiry {
    /// The log end offset at a point in time.
    private struct Mark {
        var time: MonotonicTime
        var end: Offset
    }

    let expiration: Duration
    private let interval: Duration
    /// The newest mark that is at least `expiration` old (at first, the log end at opening), and all later ones.
    private var marks: [Mark]
    private(set) var nextCheck: MonotonicTime

    /// - Parameter end: the log end offset; producers that appended below it may already be idle.
    init(expiration: Duration, end: Offset, now: MonotonicTime) {
        self.expiration = expiration
        interval = max(.seconds(1), min(.seconds(3_600), expiration / 8))
        marks = [Mark(time: now - expiration, end: end)]
        nextCheck = now + interval
    }

    /// Returns the offset below which a producer's last batch must be for the producer to count as idle.
    mutating func advance(now: MonotonicTime, end: Offset) -> Offset {
        nextCheck = now + interval
        // The log may have been truncated.
        for index in marks.indices { marks[index].end = min(marks[index].end, end) }
        marks.append(Mark(time: now, end: end))
        let old = marks.lastIndex { now - $0.time >= expiration } ?? 0
        marks.removeFirst(old)
        return marks[0].end
    }
}

/// Limits a partition's idempotent producers and expires idle ones; their sequences are in `ProducerStates`.
package struct ProducerTracker: ReplicaComponent {
    struct State {
        fileprivate var active: ActiveProducers
        fileprivate var rejected = RejectedBatches()
        /// `nil` until the log has been opened.
        fileprivate var expiry: ProducerExpiry?
        /// The schedule of evictions; `nil` while there are no producers, and during an outage.
        fileprivate var eviction: ProducerExpiry?
        /// What this replica has added to `StateLimits.knownProducers`.
        fileprivate var count = 0

        init(limits: StateLimits) {
            active = ActiveProducers(limits.activeProducers)
        }
    }

    let replica: Replica

    /// The number of producers in the log at the last call of `expire`.
    var count: Int { replica.producerState.count }

    func logOpened(_ log: Log) {
        replica.producerState.expiry = ProducerExpiry(
            expiration: environment.limits.producerExpiration, end: log.logEndOffset, now: shard.now
        )
    }

    /// Restarts the idle period, because producers may have been retrying at a dead leader.
    func leaderChanged() {
        replica.producerState.eviction = nil
    }

    /// Releases the quota of a closed replica.
    func close() {
        replica.producerState.active.removeAll()
        updateCount()
    }

    // MARK: Writes

    /// Records that a client's batches were rejected; see `RejectedBatches`.
    package func rejected(_ batches: ByteBuffer, of principal: Principal, with failure: Failure) {
        guard failure.code?.isRetriable == true,
            let header = try? RecordBatchHeader(batches, at: batches.readerIndex),
            header.producerID >= 0, !hasBatches(of: header.producerID)
        else { return }
        replica.producerState.rejected.add(header, of: principal, now: shard.now)
    }

    /// Rejects batches that would overtake a rejected one, or exceed the principal's quota of producer ids.
    func admit(_ headers: [RecordBatchHeader], of principal: Principal) throws(Failure) {
        // T2: an unknown producer may start with any sequence, so the log would not notice the gap.
        if let header = headers.first,
            replica.producerState.rejected.isOvertaking(header, of: principal, now: shard.now),
            !hasBatches(of: header.producerID)
        {
            // Every client retries this error, in the order of its batches.
            throw Failure(
                .notEnoughReplicas,
                "nothing was written to \(name): an earlier batch of producer \(header.producerID) may have just been"
                    + " rejected; retry that one first")
        }
        var new: Set<Int64> = []
        for header in headers where header.producerID >= 0 {
            let id = header.producerID
            // X5: a marker alone does not make an id known, or transactions could bring in any number.
            if !replica.producerState.active.contains(id), !hasBatches(of: id) { new.insert(id) }
        }
        try replica.producerState.active.check(
            new: new.count, areTransactional: headers.allSatisfy(\.isTransactional), of: principal)
    }

    /// Charges the producers of appended batches to `principal`.
    func charge(_ headers: [RecordBatchHeader], to principal: Principal) {
        for header in headers where header.producerID >= 0 {
            replica.producerState.active.recordWrite(
                header.producerID, as: principal, now: shard.now)
        }
    }

    /// Whether the log knows a batch of the producer; a marker alone says nothing about its sequence.
    private func hasBatches(of producerID: Int64) -> Bool {
        log?.producerStates.producers[producerID]?.batches.isEmpty == false
    }

    // MARK: Expiry

    /// Removes the state of idle producers when that is due; call it periodically.
    func expire(now: MonotonicTime) {
        replica.producerState.rejected.expire(now: now)
        evict(now: now)
        let expiration = environment.limits.producerExpiration
        if let old = replica.producerState.expiry, old.expiration != expiration {
            // The config has changed. With offset 0 as the first mark, every producer gets the whole new period.
            replica.producerState.expiry = ProducerExpiry(expiration: expiration, end: 0, now: now)
        }
        guard var expiry = replica.producerState.expiry, now >= expiry.nextCheck, let log else {
            return
        }
        let limit = expiry.advance(now: now, end: log.logEndOffset)
        replica.producerState.expiry = expiry
        let (cutoff, overflow) = environment.wallClock().subtractingReportingOverflow(
            expiry.expiration.milliseconds)
        guard !overflow else { return }
        let count = log.expireProducers(before: cutoff, belowOffset: limit)
        guard count > 0 else { return }
        environment.logger.debug(
            "expired idle producers", metadata: ["partition": "\(name)", "count": "\(count)"])
    }

    /// Frees the quota of idle producers, and evicts them while the broker has too many, on followers too.
    ///
    /// X5: an outage restarts the idle period, because a producer that is retrying appends nothing.
    private func evict(now: MonotonicTime) {
        updateCount()
        guard isAvailable, count > 0 || !replica.producerState.active.isEmpty else {
            replica.producerState.eviction = nil
            return
        }
        // With offset 0 as the first mark, producers that were loaded count as active: one may be about to retry.
        var eviction =
            replica.producerState.eviction
            ?? ProducerExpiry(expiration: ActiveProducers.idleTime, end: 0, now: now)
        defer { replica.producerState.eviction = eviction }
        guard now >= eviction.nextCheck else { return }
        let limit = eviction.advance(now: now, end: log?.logEndOffset ?? 0)
        replica.producerState.active.expire(now: now)
        guard environment.limits.hasTooManyProducers else { return }
        log?.expireProducers(before: .max, belowOffset: limit)
        updateCount()
    }

    /// Whether the metadata allows writes with `acks=all`.
    private var isAvailable: Bool {
        guard let assignment, assignment.leader != nil else { return false }
        return assignment.isr.count
            >= min(replica.settings.minInSyncReplicas, assignment.replicas.count)
    }

    private func updateCount() {
        let current = log?.producerStates.producers.count ?? 0
        guard current != count else { return }
        environment.limits.knownProducers.wrappingAdd(current - count, ordering: .relaxed)
        replica.producerState.count = current
    }
}
