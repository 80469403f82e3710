import Essentials
import Logging
import NIOCore
import Records
import Replication
import Storage
import Synchronization
import Transactions

/// When a replica forgets producers that have been idle for long.
///
/// An idle producer is one whose newest timestamp is older than `expiration` and that has appended
/// nothing for as long, as far back as this process has seen. So no clock that steps, and no timestamp that
/// a client makes up, lets an active producer be forgotten; and a restart does not keep idle ones for
/// ever. For a while, replicas may differ in which idle producers they still know.
struct ProducerExpiry {
    /// Where the log ended at some time.
    private struct Mark {
        var time: MonotonicTime
        var end: Offset
    }

    let expiration: Duration
    private let interval: Duration
    /// First the newest mark that is at least `expiration` old, or where the log ended when it was opened; then
    /// all that were made since.
    private var marks: [Mark]
    private(set) var nextPass: MonotonicTime

    /// - Parameter end: where the log ends now; who has appended below may have been idle since then.
    init(expiration: Duration, end: Offset, now: MonotonicTime) {
        self.expiration = expiration
        interval = max(.seconds(1), min(.seconds(3_600), expiration / 8))
        marks = [Mark(time: now - expiration, end: end)]
        nextPass = now + interval
    }

    /// Below which offset a producer's last batch has to lie now for it to count as idle.
    mutating func pass(now: MonotonicTime, end: Offset) -> Offset {
        nextPass = now + interval
        // The log may have been cut.
        for index in marks.indices { marks[index].end = min(marks[index].end, end) }
        marks.append(Mark(time: now, end: end))
        let old = marks.lastIndex { now - $0.time >= expiration } ?? 0
        marks.removeFirst(old)
        return marks[0].end
    }
}

extension Replica {
    /// Whether the log knows a batch of the producer; a marker alone says nothing about its sequence.
    private func hasBatches(of producerID: Int64) -> Bool {
        log?.producerStates.producers[producerID]?.batches.isEmpty == false
    }

    /// Records that a client's batches were refused; see `RefusedBatches`.
    func refused(_ batches: ByteBuffer, of principal: Principal, with failure: Failure) {
        guard failure.code?.isRetriable == true,
            let header = try? RecordBatchHeader(batches, at: batches.readerIndex),
            header.producerID >= 0, !hasBatches(of: header.producerID)
        else { return }
        refusedBatches.add(header, of: principal, now: shard.now)
    }

    /// Refuses a batch of an unknown producer that would overtake a refused one.
    func checkOrder(of headers: [RecordBatchHeader], by principal: Principal) throws(Failure) {
        guard let header = headers.first,
            refusedBatches.isOvertaking(header, of: principal, now: shard.now),
            !hasBatches(of: header.producerID)
        else { return }
        // Every client retries this error, in the order of its batches.
        throw Failure(
            .notEnoughReplicas,
            "nothing was written to \(name): an earlier batch of producer \(header.producerID) may have been refused"
                + " a moment ago; retry that one first")
    }

    /// Refuses producer ids that are new to the partition, if the principal has too many active ones (X5).
    func checkNewProducers(in headers: [RecordBatchHeader], of principal: Principal) throws(Failure)
    {
        var new: Set<Int64> = []
        for header in headers where header.producerID >= 0 {
            let id = header.producerID
            // A marker alone does not make an id known, or transactions could bring in any number.
            if !activeProducers.contains(id), !hasBatches(of: id) { new.insert(id) }
        }
        try activeProducers.check(
            new: new.count, areTransactional: headers.allSatisfy(\.isTransactional), of: principal)
    }

    func chargeProducers(in headers: [RecordBatchHeader], to principal: Principal) {
        for header in headers where header.producerID >= 0 {
            activeProducers.wrote(header.producerID, as: principal, now: shard.now)
        }
    }

    /// Brings this replica's part of the broker's count of producers up to date.
    func countProducers() {
        let count = log?.producerStates.producers.count ?? 0
        guard count != countedProducers else { return }
        environment.limits.knownProducers.wrappingAdd(count - countedProducers, ordering: .relaxed)
        countedProducers = count
    }

    /// Whether the metadata allow writes with `acks=all`.
    private var isAvailable: Bool {
        guard let assignment, assignment.leader != nil else { return false }
        return assignment.isr.count >= min(settings.minInSyncReplicas, assignment.replicas.count)
    }

    /// Frees the quota of idle producers, and forgets them while the broker knows too many; also on followers.
    ///
    /// A producer that retries during an outage appends nothing but is not idle, so the idle period restarts after one.
    private func evictProducers(now: MonotonicTime) {
        countProducers()
        guard isAvailable, countedProducers > 0 || !activeProducers.isEmpty else {
            producerEviction = nil
            return
        }
        // With offset 0 as the first mark, producers that were loaded count as active: one may be about to retry.
        var eviction =
            producerEviction
            ?? ProducerExpiry(expiration: ActiveProducers.idleTime, end: 0, now: now)
        defer { producerEviction = eviction }
        guard now >= eviction.nextPass else { return }
        let limit = eviction.pass(now: now, end: log?.logEndOffset ?? 0)
        activeProducers.expire(now: now)
        guard environment.limits.hasTooManyProducers else { return }
        log?.expireProducers(before: .max, belowOffset: limit)
        countProducers()
    }

    /// From time to time, forgets what is known of producers that have been idle for long.
    func expireProducers(now: MonotonicTime) {
        refusedBatches.expire(now: now)
        evictProducers(now: now)
        guard var expiry = producerExpiry, now >= expiry.nextPass, let log else { return }
        let limit = expiry.pass(now: now, end: log.logEndOffset)
        producerExpiry = expiry
        let (cutoff, overflow) = environment.wallClock().subtractingReportingOverflow(
            expiry.expiration.milliseconds)
        guard !overflow else { return }
        let count = log.expireProducers(before: cutoff, belowOffset: limit)
        guard count > 0 else { return }
        environment.logger.debug(
            "forgot idle producers", metadata: ["partition": "\(name)", "count": "\(count)"])
    }
}
