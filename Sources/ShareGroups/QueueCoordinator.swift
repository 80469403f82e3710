package import Coordination
package import Essentials
import Records

/// The state machine for the share groups of one `__share_group_state` partition (KIP-932).
///
/// Kafka keeps delivery state at each partition leader and persists it on another broker. Here the group's coordinator
/// holds all of it and fetches records like a consumer, so members need no assignment and locks survive leader
/// failures.
///
/// A new coordinator passes all committed records to `replay`, then calls `finishLoading`. Soon after any step, the
/// shell executes the output of `finishStep` and writes `takeRecords`. The state runs ahead of the log: responses are
/// valid only once all records so far are committed.
package struct QueueCoordinator: Sendable {
    package private(set) var queues: [String: Queue] = [:]
    private var deadlines = Deadlines<String>()
    private var output = QueueOutput()
    private var unsettled: Set<String> = []
    /// The groups with changes to persist; `records` is written before them.
    private var changed: Set<String> = []
    private var records: [[StoredRecord]] = []
    private var limits = QueueLimits()
    private var accounts: StateAccounts
    /// Empty after `finishLoading`.
    private var stored: [QueueRecord.Key: QueuePartition.Stored] = [:]
    /// Summed over all groups.
    package private(set) var unfinishedCount = 0

    /// - Parameter quota: limits the groups with their partitions and cached records.
    package init(quota: StateQuota? = nil) {
        accounts = StateAccounts(quota)
    }

    /// Releases the quota charges; call it before discarding the value.
    package mutating func close() { accounts.close() }

    /// Sets the limits for the following steps.
    ///
    /// - Parameters:
    ///   - pages: whether every broker can read pages; once true, it stays true.
    ///   - growth: whether the broker is below its limit on unfinished records.
    package mutating func allow(pages: Bool, growth: Bool) {
        limits = QueueLimits(usesPages: limits.usesPages || pages, hasRoom: growth)
    }

    // MARK: The log

    /// Applies a committed record, before `finishLoading`.
    ///
    /// - Throws: if the record is malformed.
    package mutating func replay(_ record: StoredRecord) throws(Failure) {
        switch try QueueRecord(record) {
        case nil: break
        case .settings(let group, nil):
            queues[group] = nil
            accounts.charge(0, for: group)
        case .settings(let group, let settings?):
            queues[group, default: Queue(name: group)].settings = settings
            accounts.setOwner(record.owner, of: group)
            accounts.charge(Queue.unitBytes, for: group)
        case .header(let key, let header): stored[key, default: .init()].header = header
        case .page(let key, let slot, let entries):
            // This broker's metadata may be older than the previous coordinator's.
            limits.usesPages = true
            stored[key, default: .init()].pages[slot] = entries
        }
    }

    /// Builds the replayed groups; acquired records stay acquired for a full lock duration.
    package mutating func loaded(at time: Moment) {
        for key in stored.keys.sorted(by: { ($0.group, $0.id) < ($1.group, $1.id) }) {
            guard let state = stored.removeValue(forKey: key) else { continue }
            guard let header = state.header else {
                // A coordinator failed while removing the partition, or before writing its first header.
                records += state.pages.keys.sorted().map { [key.page($0, nil)] }
                continue
            }
            if queues[key.group] == nil { queues[key.group] = Queue(name: key.group) }
            change(key.group) { queue in
                let partition = QueuePartition(
                    restoring: header, pages: state.pages, queue.settings, at: time)
                queue.add(partition, for: key.id)
            }
        }
    }

    /// Whether `takeRecords` would return records.
    package var hasChanged: Bool { !changed.isEmpty || !records.isEmpty }

    /// Returns the records to write for all steps so far, in order, with each changed page once.
    ///
    /// Each inner list must be written in a single batch.
    package mutating func takeRecords() -> [[StoredRecord]] {
        for group in changed.sorted() {
            let new = queues[group]?.takeRecords(usesPages: limits.usesPages) ?? []
            records += new.map { [$0] }
        }
        changed = []
        defer { records = [] }
        return records
    }

    /// Serves parked requests and returns the output of all steps so far.
    package mutating func settle(at time: Moment) -> QueueOutput {
        var output = output
        self.output = QueueOutput()
        for group in unsettled.sorted() {
            let limits = limits(of: group)
            guard let next = change(group, { $0.settle(at: time, limits, &output) }) else {
                continue
            }
            if next == .distantFuture {
                deadlines.cancel(group)
            } else {
                deadlines.set(group, to: next)
            }
        }
        unsettled = []
        deadlines.settle()
        return output
    }

    // MARK: Consumers

    /// Parks an acquire request; its response appears in this or a later output.
    package mutating func acquire(
        _ request: Acquisition, in group: String, by caller: Principal? = nil, _ call: CallNumber,
        at time: Moment
    ) {
        do throws(Failure) {
            try Self.check(worker: request.worker)
            try make(group, reading: request.partitions, by: caller)
        } catch {
            return output.answers.append((call, .failure(error)))
        }
        change(group) {
            $0.waiting.append(
                Queue.Waiting(request: request, call: call, until: time.now + request.maxWait))
        }
    }

    /// Cancels a parked request, which gets an empty response.
    package mutating func cancel(_ call: CallNumber, in group: String) {
        guard let index = queues[group]?.waiting.firstIndex(where: { $0.call == call }) else {
            return
        }
        queues[group]?.waiting.remove(at: index)
        output.answers.append((call, .success(Acquired(lockDuration: .zero))))
    }

    /// Applies a consumer's acknowledgements.
    ///
    /// - Parameter leaves: whether the consumer leaves a partition, which releases its remaining records there.
    /// - Returns: the error, if any, for each acknowledgement.
    package mutating func acknowledge(
        _ verdicts: [(partition: TopicPartition, offsets: Range<Offset>, verdict: Verdict)],
        by worker: String, leaves: ((TopicPartition) -> Bool)? = nil, in group: String,
        at time: Moment
    ) throws(Failure) -> [Failure?] {
        try Self.check(worker: worker)
        for waiting in queues[group]?.waiting ?? [] where waiting.request.worker == worker {
            if let leaves, waiting.request.partitions.allSatisfy(leaves) {
                cancel(waiting.call, in: group)
            }
        }
        let applied = change(group) { queue in
            let settings = queue.settings
            let applied = verdicts.map { id, offsets, verdict in
                queue.change(id) { $0.apply(verdict, to: offsets, by: worker, settings, at: time) }
                    == true
            }
            for id in leaves.map({ queue.partitions.keys.filter($0) }) ?? [] {
                queue.change(id) { $0.releaseAll(of: worker, settings, at: time) }
            }
            return applied
        }
        return verdicts.indices.map { index in
            applied?[index] == true
                ? nil
                : Failure(
                    .invalidRecordState,
                    "consumer '\(worker)' does not hold the record at offset \(verdicts[index].offsets.lowerBound), or another"
                        + " in its range: it was never acquired, is already acknowledged, or its lock has expired"
                )
        }
    }

    private static func check(worker: String) throws(Failure) {
        try checkMemberNames(worker)
        guard !worker.isEmpty else {
            throw Failure(.invalidRequest, "the consumer's name is empty; use any unique name")
        }
    }

    // MARK: Operators

    /// Changes a group's settings, creating the group if needed.
    package mutating func configure(
        _ group: String, by caller: Principal? = nil, _ body: (inout QueueSettings) -> Void
    ) throws(Failure) -> QueueSettings {
        var settings = queues[group]?.settings ?? QueueSettings()
        body(&settings)
        try settings.validate()
        try make(group, reading: [], by: caller)
        store(settings, of: group)
        change(group) { queue in
            queue.settings = settings
            queue.changeAll { $0.backlog.order(byKey: settings.isOrderedByKey) }
        }
        return settings
    }

    /// Makes finished records available again; idempotent while they are unfinished.
    ///
    /// - Throws: `THROTTLING_QUOTA_EXCEEDED`, which is retriable, if some cannot be redelivered yet.
    package mutating func redeliver(
        _ offsets: [Offset], of id: TopicPartition, in group: String
    ) throws(Failure) {
        guard offsets.allSatisfy({ $0 >= 0 }) else {
            throw Failure(.invalidRequest, "offsets must not be negative")
        }
        _ = try queue(group)
        let isDone = change(group) { [limits = limits(of: group)] queue in
            queue.change(id) { partition in offsets.allSatisfy { partition.redeliver($0, limits) } }
                ?? true
        }
        guard isDone == true else {
            throw Failure(
                .throttlingQuotaExceeded,
                "group '\(group)' has too many unfinished records in this partition, or is still writing a dead"
                    + " letter; retry when its consumers have processed some")
        }
    }

    package mutating func delete(_ group: String) throws(Failure) {
        var queue = try queue(group)
        guard queue.workers.isEmpty else {
            throw Failure(
                .nonEmptyGroup,
                "group '\(group)' has \(queue.workers.count) consumers; stop them first")
        }
        unfinishedCount -= queue.unfinishedCount
        let removed = queue.partitions.keys.sorted().map { queue.remove($0) }
        records.append(removed.map(\.header) + [QueueRecord.stored(nil, of: group)])
        records += removed.flatMap(\.pages).map { [$0] }
        queues[group] = nil
        accounts.charge(0, for: group)
        deadlines.cancel(group)
    }

    /// - Throws: `GROUP_ID_NOT_FOUND`.
    package func queue(_ group: String) throws(Failure) -> Queue {
        guard let queue = queues[group] else {
            throw Failure(.groupIDNotFound, "there is no share group '\(group)'")
        }
        return queue
    }

    /// Returns why a group is blocked, sorted by partition.
    package func blockages(of group: String, at time: Moment) -> [(TopicPartition, QueueBlockage)] {
        queues[group]?.blockages(limits(of: group), at: time) ?? []
    }

    /// Creates a group unless it exists.
    ///
    /// X5: a request is never rejected if the group has one of its partitions. The others are added as the quota
    /// allows.
    ///
    /// - Throws: `GROUP_MAX_SIZE_REACHED` if the group or the partitions exceed the quota.
    private mutating func make(
        _ group: String, reading partitions: [TopicPartition], by caller: Principal?
    ) throws(Failure) {
        try checkGroupName(group)
        guard !partitions.contains(where: { queues[group]?.partitions[$0] != nil }) else { return }
        let (isNew, owner) = (queues[group] == nil, accounts.owner(of: group))
        try accounts.admit(
            (2 * partitions.count + (isNew ? 1 : 0)) * Queue.unitBytes, to: group, by: caller,
            isNew: isNew, else: .groupMaxSizeReached)
        if isNew { queues[group] = Queue(name: group) }
        guard isNew || accounts.owner(of: group) != owner else { return }
        store(queues[group]?.settings ?? QueueSettings(), of: group)
    }

    /// Writes a group's settings record, which also stores its owner.
    private mutating func store(_ settings: QueueSettings, of group: String) {
        let record = QueueRecord.stored(settings, of: group)
        records.append([record.owned(by: accounts.owner(of: group))])
    }

    private func limits(of group: String) -> QueueLimits {
        var limits = limits
        limits.fill = accounts.fill(of: group)
        return limits
    }

    // MARK: Events from the shell

    package mutating func take(_ outcome: QueueRead.Outcome, of read: QueueRead, at time: Moment) {
        change(read.group) { [limits = limits(of: read.group)] in
            $0.take(outcome, of: read, limits, at: time)
        }
    }

    /// Records why a dead letter was not written; `completeDeadLetter` follows when it is time to retry.
    package mutating func failedToWrite(_ letter: DeadLetter, reason: String, at time: Moment) {
        change(letter.group) { queue in
            queue.change(letter.partition) {
                $0.deadLetterFailure = RepeatedFailure(
                    reason, at: time.now, after: $0.deadLetterFailure)
            }
        }
    }

    /// - Parameter isWritten: if false, the letter is emitted again, for the dead-letter topic configured by then.
    package mutating func buried(_ letter: DeadLetter, isWritten: Bool) {
        change(letter.group) { queue in
            queue.change(letter.partition) {
                $0.endDeadLetter(at: letter.record.offset, isWritten: isWritten)
            }
        }
    }

    /// Starts a topic's new partitions at offset 0 in every group that consumes the topic.
    ///
    /// A group could otherwise skip records, so this may overdraw the quota.
    package mutating func begin(_ new: [TopicPartition]) {
        for group in queues.keys.sorted()
        where queues[group]?.partitions.keys.contains(where: { $0.topic == new.first?.topic })
            == true
        {
            let growth = new.count * Queue.unitBytes
            guard
                (try? accounts.admit(
                    growth, to: group, by: nil, mayOverdraw: true, else: .groupMaxSizeReached))
                    != nil
            else { continue }
            change(group) { queue in
                for id in new { queue.begin(id, at: 0) }
            }
        }
    }

    /// Removes the share-partitions of deleted topics.
    package mutating func forgetTopics(where isDeleted: (TopicID) -> Bool) {
        for group in queues.keys.sorted() {
            let gone = queues[group]?.partitions.keys.filter { isDeleted($0.topic) } ?? []
            guard !gone.isEmpty else { continue }
            for (header, pages) in change(
                group, { queue in gone.sorted().map { queue.remove($0) } }) ?? []
            {
                records += ([header] + pages).map { [$0] }
            }
        }
    }

    /// When `tick` is due; `nil` without deadlines.
    package var nextDeadline: MonotonicTime? { deadlines.next }

    package mutating func tick(at time: Moment) {
        while let group = deadlines.removeFirst(until: time.now) {
            change(group) { _ in }
        }
    }

    /// - Returns: `nil` if there is no such group.
    @discardableResult
    private mutating func change<Result>(
        _ group: String, _ body: (inout Queue) -> Result
    ) -> Result? {
        guard var queue = queues.removeValue(forKey: group) else { return nil }
        let before = queue.unfinishedCount
        let result = body(&queue)
        unfinishedCount += queue.unfinishedCount - before
        unsettled.insert(group)
        if !queue.changed.isEmpty { changed.insert(group) }
        accounts.charge(queue.footprint, for: group)
        queues[group] = queue
        return result
    }
}
