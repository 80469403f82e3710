package import Coordination
package import Essentials
internal import Records

/// The share groups of one partition of `__share_group_state` (KIP-932): who holds which record, and what is done.
///
/// Kafka keeps that at each partition's leader, which has another broker store it. Here a group's coordinator has all of
/// it, and reads the records like any consumer. So workers need no assignment, and a leader that dies costs no lock.
///
/// A broker that begins to coordinate makes a new value, gives it all committed records by `replay`, and then `loaded`.
/// Soon after any step it carries out what `settle` asks for, and writes `takeRecords`. The value runs ahead of the log: what
/// it tells is true only when the records of all changes so far are committed.
package struct QueueCoordinator: Sendable {
    package private(set) var queues: [String: Queue] = [:]
    private var deadlines = Deadlines<String>()
    private var output = QueueOutput()
    private var unsettled: Set<String> = []
    /// The groups of which something has to be written down, and what has to before that.
    private var changed: Set<String> = []
    private var records: [[StoredRecord]] = []
    private var limits = QueueLimits()
    private var accounts: StateAccounts
    /// Empty after `loaded`.
    private var stored: [QueueRecord.Key: QueuePartition.Stored] = [:]
    /// In all groups.
    package private(set) var unfinishedCount = 0

    /// - Parameter quota: limits the groups with their partitions and cached records.
    package init(quota: StateQuota? = nil) {
        accounts = StateAccounts(quota)
    }

    /// Frees what is charged to the quota, before the value is thrown away.
    package mutating func close() { accounts.close() }

    /// Says what the next steps may do.
    ///
    /// - Parameters:
    ///   - pages: whether every broker can read pages. Once that was so, it stays so.
    ///   - growth: whether the broker has room for more unfinished records.
    package mutating func allow(pages: Bool, growth: Bool) {
        limits = QueueLimits(usesPages: limits.usesPages || pages, hasRoom: growth)
    }

    // MARK: The log

    /// Takes a committed record into account, before `loaded`.
    ///
    /// - Throws: if the record can't be read.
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
            // This broker's metadata may be older than those of the coordinator before it.
            limits.usesPages = true
            stored[key, default: .init()].pages[slot] = entries
        }
    }

    /// All records are here: workers keep what they hold, for the time of a whole lock.
    package mutating func loaded(at time: Moment) {
        for key in stored.keys.sorted(by: { ($0.group, $0.id) < ($1.group, $1.id) }) {
            guard let state = stored.removeValue(forKey: key) else { continue }
            guard let header = state.header else {
                // A coordinator failed while it removed the partition, or before it wrote the first header.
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

    /// Whether `takeRecords` has any.
    package var hasChanged: Bool { !changed.isEmpty || !records.isEmpty }

    /// What has to be written for all steps so far, in order; a page once, however often it has changed.
    ///
    /// - Returns: lists of records, each of which must stay in one batch.
    package mutating func takeRecords() -> [[StoredRecord]] {
        for group in changed.sorted() {
            let new = queues[group]?.takeRecords(usesPages: limits.usesPages) ?? []
            records += new.map { [$0] }
        }
        changed = []
        defer { records = [] }
        return records
    }

    /// Hands out what can be after all steps so far.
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

    // MARK: Workers

    /// The answer is among the output, now or later.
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

    /// The worker does not wait for the answer any more, which is an empty one.
    package mutating func cancel(_ call: CallNumber, in group: String) {
        guard let index = queues[group]?.waiting.firstIndex(where: { $0.call == call }) else {
            return
        }
        queues[group]?.waiting.remove(at: index)
        output.answers.append((call, .success(Acquired(lockDuration: .zero))))
    }

    /// Carries out a worker's verdicts.
    ///
    /// - Parameter leaves: whether the worker leaves a partition: all that it holds there after that is released.
    /// - Returns: for each verdict, why it did not count.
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
                    "worker '\(worker)' does not hold the record at offset \(verdicts[index].offsets.lowerBound), or one"
                        + " that was named with it: it was never acquired, is acknowledged already, or its lock has run out"
                )
        }
    }

    private static func check(worker: String) throws(Failure) {
        try checkMemberNames(worker)
        guard !worker.isEmpty else {
            throw Failure(.invalidRequest, "say which worker: any name that no other has")
        }
    }

    // MARK: Operators

    /// Changes a group's settings; one that does not exist is made by that.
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

    /// Has records that are done delivered again; twice does no harm while they are unfinished.
    ///
    /// - Throws: `THROTTLING_QUOTA_EXCEEDED`, to be tried again, if some can't be yet.
    package mutating func redeliver(
        _ offsets: [Offset], of id: TopicPartition, in group: String
    ) throws(Failure) {
        guard offsets.allSatisfy({ $0 >= 0 }) else {
            throw Failure(.invalidRequest, "offsets begin with 0")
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
                    + " letter; try again when its workers have done some")
        }
    }

    package mutating func delete(_ group: String) throws(Failure) {
        var queue = try queue(group)
        guard queue.workers.isEmpty else {
            throw Failure(
                .nonEmptyGroup,
                "group '\(group)' has \(queue.workers.count) workers; stop them first")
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

    /// Why a group does not make progress, in the order of its partitions.
    package func blockages(of group: String, at time: Moment) -> [(TopicPartition, QueueBlockage)] {
        queues[group]?.blockages(limits(of: group), at: time) ?? []
    }

    /// Creates a group unless it exists.
    ///
    /// A request is not refused if the group has one of its partitions. The others are added while there is room.
    ///
    /// - Throws: `GROUP_MAX_SIZE_REACHED` if the group or the partitions do not fit the limit.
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

    /// Writes a group's settings, whose record also has its owner.
    private mutating func store(_ settings: QueueSettings, of group: String) {
        let record = QueueRecord.stored(settings, of: group)
        records.append([record.owned(by: accounts.owner(of: group))])
    }

    private func limits(of group: String) -> QueueLimits {
        var limits = limits
        limits.fill = accounts.fill(of: group)
        return limits
    }

    // MARK: What the shell tells

    package mutating func take(_ outcome: QueueRead.Outcome, of read: QueueRead, at time: Moment) {
        change(read.group) { [limits = limits(of: read.group)] in
            $0.take(outcome, of: read, limits, at: time)
        }
    }

    /// Records why a dead letter was not written; `buried` follows when it is to be tried again.
    package mutating func failedToWrite(_ letter: DeadLetter, reason: String, at time: Moment) {
        change(letter.group) { queue in
            queue.change(letter.partition) {
                $0.deadLetterFailure = RepeatedFailure(
                    reason, at: time.now, after: $0.deadLetterFailure)
            }
        }
    }

    /// - Parameter isWritten: if not, the letter is among the output again, for the topic that the settings name by then.
    package mutating func buried(_ letter: DeadLetter, isWritten: Bool) {
        change(letter.group) { queue in
            queue.change(letter.partition) {
                $0.endDeadLetter(at: letter.record.offset, isWritten: isWritten)
            }
        }
    }

    /// The groups of a topic that has got these partitions take all their records, wherever they began in the others.
    ///
    /// A group could skip records otherwise, so this may overdraw the limit.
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

    /// Forgets what groups have done with topics that were deleted.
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

    /// When `tick` is due; `nil` while nothing runs out.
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
