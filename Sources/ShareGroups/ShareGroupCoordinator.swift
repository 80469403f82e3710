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
/// driver executes the output of `finishStep` and writes `takeRecords`. The state runs ahead of the log: responses are
/// valid only once all records so far are committed.
package struct ShareGroupCoordinator: Sendable {
    package private(set) var groups: [String: ShareGroup] = [:]
    private var deadlines = Deadlines<String>()
    private var output = ShareGroupOutput()
    private var touchedGroups: Set<String> = []
    /// The groups with changes to persist; `pendingRecords` is written before them.
    private var changedGroups: Set<String> = []
    var pendingRecords: [[StoredRecord]] = []
    private var limits = ShareGroupLimits()
    private var accounts: StateAccounts
    /// Empty after `finishLoading`.
    private var replayedPartitions: [ShareGroupRecord.Key: SharePartition.Stored] = [:]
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
    ///   - usesPages: whether every broker can read pages; once true, it stays true.
    ///   - hasCapacity: whether the broker is below its limit on unfinished records.
    package mutating func setLimits(usesPages: Bool, hasCapacity: Bool) {
        limits = ShareGroupLimits(
            usesPages: limits.usesPages || usesPages, hasCapacity: hasCapacity)
    }

    // MARK: The log

    /// Applies a committed record, before `finishLoading`.
    ///
    /// - Throws: if the record is malformed.
    package mutating func replay(_ record: StoredRecord) throws(Failure) {
        switch try ShareGroupRecord(record) {
        case nil: break
        case .settings(let group, nil):
            groups[group] = nil
            accounts.charge(0, for: group)
        case .settings(let group, let settings?):
            groups[group, default: ShareGroup(name: group)].settings = settings
            accounts.setOwner(record.owner, of: group)
            accounts.charge(ShareGroup.bytesPerGroupOrPartition, for: group)
        case .header(let key, let header): replayedPartitions[key, default: .init()].header = header
        case .page(let key, let slot, let entries):
            // This broker's metadata may be older than the previous coordinator's.
            limits.usesPages = true
            replayedPartitions[key, default: .init()].pages[slot] = entries
        }
    }

    /// Builds the replayed groups; acquired records stay acquired for a full lock duration.
    package mutating func finishLoading(at time: CoordinatorTime) {
        for key in replayedPartitions.keys.sorted(by: { ($0.group, $0.id) < ($1.group, $1.id) }) {
            guard let state = replayedPartitions.removeValue(forKey: key) else { continue }
            guard let header = state.header else {
                // A coordinator failed while removing the partition, or before writing its first header.
                pendingRecords += state.pages.keys.sorted().map { [key.page($0, nil)] }
                continue
            }
            if groups[key.group] == nil { groups[key.group] = ShareGroup(name: key.group) }
            updateGroup(key.group) { shareGroup in
                let partition = SharePartition(
                    restoring: header, pages: state.pages, shareGroup.settings, at: time)
                shareGroup.add(partition, for: key.id)
            }
        }
    }

    /// Whether `takeRecords` would return records.
    package var hasChanged: Bool { !changedGroups.isEmpty || !pendingRecords.isEmpty }

    /// Returns the records to write for all steps so far, in order, with each changed page once.
    ///
    /// Each inner list must be written in a single batch.
    package mutating func takeRecords() -> [[StoredRecord]] {
        for group in changedGroups.sorted() {
            let new = groups[group]?.takeRecords(usesPages: limits.usesPages) ?? []
            pendingRecords += new.map { [$0] }
        }
        changedGroups = []
        defer { pendingRecords = [] }
        return pendingRecords
    }

    /// Serves parked requests and returns the output of all steps so far.
    package mutating func finishStep(at time: CoordinatorTime) -> ShareGroupOutput {
        var output = output
        self.output = ShareGroupOutput()
        for group in touchedGroups.sorted() {
            let limits = limits(of: group)
            guard let next = updateGroup(group, { $0.finishStep(at: time, limits, &output) }) else {
                continue
            }
            if next == .distantFuture {
                deadlines.cancel(group)
            } else {
                deadlines.set(group, to: next)
            }
        }
        touchedGroups = []
        deadlines.normalize()
        return output
    }

    // MARK: Consumers

    /// Parks an acquire request; its response appears in this or a later output.
    package mutating func acquire(
        _ request: AcquireRequest, in group: String, by caller: Principal? = nil,
        _ call: PendingRequestID,
        at time: CoordinatorTime
    ) {
        do throws(Failure) {
            try Self.check(consumer: request.consumer)
            try createIfNeeded(group, reading: request.partitions, by: caller)
        } catch {
            return output.responses.append((call, .failure(error)))
        }
        updateGroup(group) {
            $0.parkedRequests.append(
                ShareGroup.ParkedRequest(
                    request: request, call: call, until: time.now + request.maxWait))
        }
    }

    /// Cancels a parked request, which gets an empty response.
    package mutating func cancel(_ call: PendingRequestID, in group: String) {
        guard let index = groups[group]?.parkedRequests.firstIndex(where: { $0.call == call })
        else {
            return
        }
        groups[group]?.parkedRequests.remove(at: index)
        output.responses.append((call, .success(AcquireResponse(lockDuration: .zero))))
    }

    /// Applies a consumer's acknowledgements.
    ///
    /// - Parameter isLeaving: whether the consumer leaves a partition, which releases its remaining records there.
    /// - Returns: the error, if any, for each acknowledgement.
    package mutating func acknowledge(
        _ acknowledgements: [(
            partition: TopicPartition, offsets: Range<Offset>, type: AcknowledgeType
        )],
        by consumer: String, isLeaving: ((TopicPartition) -> Bool)? = nil, in group: String,
        at time: CoordinatorTime
    ) throws(Failure) -> [Failure?] {
        try Self.check(consumer: consumer)
        for parked in groups[group]?.parkedRequests ?? [] where parked.request.consumer == consumer
        {
            if let isLeaving, parked.request.partitions.allSatisfy(isLeaving) {
                cancel(parked.call, in: group)
            }
        }
        let applied = updateGroup(group) { shareGroup in
            let settings = shareGroup.settings
            let applied = acknowledgements.map { id, offsets, type in
                shareGroup.updatePartition(id) {
                    $0.acknowledge(type, to: offsets, by: consumer, settings, at: time)
                }
                    == true
            }
            for id in isLeaving.map({ shareGroup.partitions.keys.filter($0) }) ?? [] {
                shareGroup.updatePartition(id) { $0.releaseAll(of: consumer, settings, at: time) }
            }
            return applied
        }
        return acknowledgements.indices.map { index in
            applied?[index] == true
                ? nil
                : Failure(
                    .invalidRecordState,
                    "consumer '\(consumer)' does not hold the record at offset \(acknowledgements[index].offsets.lowerBound), or another"
                        + " in its range: it was never acquired, is already acknowledged, or its lock has expired"
                )
        }
    }

    private static func check(consumer: String) throws(Failure) {
        try checkMemberNames(consumer)
        guard !consumer.isEmpty else {
            throw Failure(.invalidRequest, "the consumer's name is empty; use any unique name")
        }
    }

    // MARK: Operators

    /// Changes a group's settings, creating the group if needed.
    package mutating func configure(
        _ group: String, by caller: Principal? = nil, _ body: (inout ShareGroupSettings) -> Void
    ) throws(Failure) -> ShareGroupSettings {
        var settings = groups[group]?.settings ?? ShareGroupSettings()
        body(&settings)
        try settings.validate()
        try createIfNeeded(group, reading: [], by: caller)
        store(settings, of: group)
        updateGroup(group) { shareGroup in
            shareGroup.settings = settings
            shareGroup.updateAllPartitions { $0.backlog.order(byKey: settings.isOrderedByKey) }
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
        _ = try shareGroup(group)
        let isDone = updateGroup(group) { [limits = limits(of: group)] shareGroup in
            shareGroup.updatePartition(id) { partition in
                offsets.allSatisfy { partition.redeliver($0, limits) }
            }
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
        var shareGroup = try shareGroup(group)
        try shareGroup.checkEmpty()
        unfinishedCount -= shareGroup.unfinishedCount
        let removed = shareGroup.partitions.keys.sorted().map { shareGroup.remove($0) }
        pendingRecords.append(removed.map(\.header) + [ShareGroupRecord.stored(nil, of: group)])
        pendingRecords += removed.flatMap(\.pages).map { [$0] }
        groups[group] = nil
        accounts.charge(0, for: group)
        deadlines.cancel(group)
    }

    /// - Throws: `GROUP_ID_NOT_FOUND`.
    package func shareGroup(_ group: String) throws(Failure) -> ShareGroup {
        guard let shareGroup = groups[group] else {
            throw Failure(.groupIDNotFound, "there is no share group '\(group)'")
        }
        return shareGroup
    }

    /// Returns why a group is blocked, sorted by partition.
    package func blockages(of group: String, at time: CoordinatorTime) -> [(
        TopicPartition, ShareGroupBlockage
    )] {
        groups[group]?.blockages(limits(of: group), at: time) ?? []
    }

    /// Creates a group unless it exists.
    ///
    /// X5: a request is never rejected if the group has one of its partitions. The others are added as the quota
    /// allows.
    ///
    /// - Throws: `GROUP_MAX_SIZE_REACHED` if the group or the partitions exceed the quota.
    mutating func createIfNeeded(
        _ group: String, reading partitions: [TopicPartition], by caller: Principal?
    ) throws(Failure) {
        try checkShareGroupName(group)
        guard !partitions.contains(where: { groups[group]?.partitions[$0] != nil }) else { return }
        let (isNew, owner) = (groups[group] == nil, accounts.owner(of: group))
        try accounts.admit(
            (2 * partitions.count + (isNew ? 1 : 0)) * ShareGroup.bytesPerGroupOrPartition,
            to: group,
            by: caller,
            isNew: isNew, else: .groupMaxSizeReached)
        if isNew { groups[group] = ShareGroup(name: group) }
        guard isNew || accounts.owner(of: group) != owner else { return }
        store(groups[group]?.settings ?? ShareGroupSettings(), of: group)
    }

    /// Writes a group's settings record, which also stores its owner.
    private mutating func store(_ settings: ShareGroupSettings, of group: String) {
        let record = ShareGroupRecord.stored(settings, of: group)
        pendingRecords.append([record.owned(by: accounts.owner(of: group))])
    }

    private func limits(of group: String) -> ShareGroupLimits {
        var limits = limits
        limits.utilization = accounts.utilization(of: group)
        return limits
    }

    // MARK: Events from the driver

    package mutating func completeRead(
        _ outcome: ShareGroupRead.Outcome, of read: ShareGroupRead, at time: CoordinatorTime
    ) {
        updateGroup(read.group) { [limits = limits(of: read.group)] in
            $0.completeRead(outcome, of: read, limits, at: time)
        }
    }

    /// Records why a dead letter was not written; `completeDeadLetter` follows when it is time to retry.
    package mutating func recordDeadLetterFailure(
        _ letter: DeadLetter, reason: String, at time: CoordinatorTime
    ) {
        updateGroup(letter.group) { shareGroup in
            shareGroup.updatePartition(letter.partition) {
                $0.deadLetterFailure = RepeatedFailure(
                    reason, at: time.now, after: $0.deadLetterFailure)
            }
        }
    }

    /// - Parameter isWritten: if false, the letter is emitted again, for the dead-letter topic configured by then.
    package mutating func completeDeadLetter(_ letter: DeadLetter, isWritten: Bool) {
        updateGroup(letter.group) { shareGroup in
            shareGroup.updatePartition(letter.partition) {
                $0.completeDeadLetter(at: letter.record.offset, isWritten: isWritten)
            }
        }
    }

    /// Starts a topic's new partitions at offset 0 in every group that consumes the topic.
    ///
    /// A group could otherwise skip records, so this may overdraw the quota.
    package mutating func initializePartitions(_ new: [TopicPartition]) {
        for group in groups.keys.sorted()
        where groups[group]?.partitions.keys.contains(where: { $0.topic == new.first?.topic })
            == true
        {
            let growth = new.count * ShareGroup.bytesPerGroupOrPartition
            guard
                (try? accounts.admit(
                    growth, to: group, by: nil, mayOverdraw: true, else: .groupMaxSizeReached))
                    != nil
            else { continue }
            updateGroup(group) { shareGroup in
                for id in new { shareGroup.initializePartition(id, at: 0) }
            }
        }
    }

    /// Removes the share-partitions of deleted topics.
    package mutating func removeTopics(where isDeleted: (TopicID) -> Bool) {
        for group in groups.keys.sorted() {
            removePartitions(of: group) { isDeleted($0.topic) }
        }
    }

    /// When `tick` is due; `nil` without deadlines.
    package var nextDeadline: MonotonicTime? { deadlines.next }

    package mutating func tick(at time: CoordinatorTime) {
        while let group = deadlines.removeFirst(until: time.now) {
            updateGroup(group) { _ in }
        }
    }

    /// - Returns: `nil` if there is no such group.
    @discardableResult
    mutating func updateGroup<Result>(
        _ group: String, _ body: (inout ShareGroup) -> Result
    ) -> Result? {
        guard var shareGroup = groups.removeValue(forKey: group) else { return nil }
        let before = shareGroup.unfinishedCount
        let result = body(&shareGroup)
        unfinishedCount += shareGroup.unfinishedCount - before
        touchedGroups.insert(group)
        if !shareGroup.changedPartitions.isEmpty { changedGroups.insert(group) }
        accounts.charge(shareGroup.footprint, for: group)
        groups[group] = shareGroup
        return result
    }
}
