import Coordination
import Essentials

extension GroupCoordinator {
    // MARK: Commits

    mutating func commit(_ request: OffsetCommitRequest) throws(Failure) -> GroupResponse {
        let results = admit(try check(request), to: request.group)
        for case .success(let committed) in results { store(committed, of: request.group) }
        return .committed(results.map(\.rejection))
    }

    /// Returns, for each entry of the request, the offset to commit or the error.
    mutating func check(
        _ request: OffsetCommitRequest, isTransactional: Bool = false
    ) throws(Failure) -> [Result<CommittedOffset, Failure>] {
        if !request.group.isEmpty || !request.followsKafkaRules {
            try checkGroupName(request.group)
        }
        try request.group.checkRepetitions(
            request.entries.count, of: "offsets", else: .invalidCommitOffsetSize)
        try checkMemberNames(request.member, request.instance)
        let committer = try committer(request, isTransactional: isTransactional)
        return request.entries.map { entry in
            Result { () throws(Failure) in
                try offset(of: entry, by: committer, allowsNegative: request.followsKafkaRules)
            }
        }
    }

    /// X5: if the quota is exceeded, rejects only the offsets that would grow the group.
    mutating func admit(
        _ results: [Result<CommittedOffset, Failure>], to group: String
    ) -> [Result<CommittedOffset, Failure>] {
        let known = offsets[group]
        let growth = { (new: CommittedOffset) -> Int in
            guard let old = known?[new.partition] else {
                return new.footprint + group.longIDOverhead
            }
            return max(0, new.footprint - old.footprint)
        }
        var sum = 0
        for case .success(let committed) in results { sum += growth(committed) }
        do throws(Failure) {
            if sum > 0 {
                try checkOffsetCount(of: group, adding: results.compactMap { try? $0.get() })
            }
            try context.accounts.admit(
                sum, to: group, by: context.caller, isNew: isNew(group),
                else: .invalidCommitOffsetSize)
            return results
        } catch {
            return results.map { $0.flatMap { growth($0) > 0 ? .failure(error) : .success($0) } }
        }
    }

    /// X4: the key of each offset has the group id, and deleting the group writes all keys in one batch.
    private func checkOffsetCount(of group: String, adding new: [CommittedOffset]) throws(Failure) {
        guard group.longIDOverhead > 0 else { return }
        let known = offsets[group] ?? GroupOffsets()
        let added = unstablePartitions(of: group).union(new.map(\.partition)).count {
            known[$0] == nil
        }
        try group.checkRepetitions(
            known.count + added, of: "offsets", else: .invalidCommitOffsetSize)
    }

    mutating func store(_ committed: CommittedOffset, of group: String) {
        offsets[group, default: GroupOffsets()].set(committed)
        context.output.records.append(.offset(group: group, committed))
    }

    /// Validates the committer; returns `nil` if it need not own the partitions.
    private mutating func committer(
        _ request: OffsetCommitRequest, isTransactional: Bool
    ) throws(Failure) -> Committer? {
        // Producers older than KIP-447 send no member id or epoch.
        if isTransactional, request.member.isEmpty, request.epoch < 0 { return nil }
        if context.breaks(.commitsNotFenced) { return nil }
        if let group = consumerGroups[request.group] { return try group.committer(request) }
        if classicGroups[request.group] != nil {
            try classicGroups[request.group]?.checkCommit(
                request, isTransactional: isTransactional, &context)
            return nil
        }
        guard request.member.isEmpty, request.epoch < 0 else {
            throw .unknownMember(request.member, of: request.group)
        }
        return nil
    }

    private func offset(
        of entry: OffsetCommitRequest.Entry, by committer: Committer?, allowsNegative: Bool
    ) throws(Failure) -> CommittedOffset {
        let partition = entry.partition
        guard let topic = context.topics.topic(partition.topic),
            (0..<topic.partitionCount).contains(Int(partition.partition))
        else {
            throw Failure(
                .unknownTopicOrPartition,
                "there is no partition \(partition); it may have been deleted, or this broker's "
                    + "metadata may be stale")
        }
        if let committer, !committer.owns(partition) {
            throw Failure(
                committer.member.isClassic ? .rebalanceInProgress : .staleMemberEpoch,
                "member '\(committer.id)' no longer owns \(topic.name)-\(partition.partition); discard its "
                    + "records, which the new owner will consume again")
        }
        guard entry.offset >= 0 || allowsNegative else {
            throw Failure(
                .invalidRequest,
                "offset \(entry.offset) can't be committed: offsets must not be negative")
        }
        // An older release would skip the record, and return to the offset before it.
        guard entry.offset >= 0 || context.settings.storesKafkaRecords else {
            throw Failure(
                .invalidRequest,
                "negative offsets need a higher metadata level; run `millrace cluster upgrade`")
        }
        // The length is stored as an `int16`.
        let limit = min(context.settings.maxMetadataBytes, Int(Int16.max))
        guard entry.metadata.utf8.count <= limit else {
            throw Failure(
                .offsetMetadataTooLarge,
                "the offset metadata has \(entry.metadata.utf8.count) bytes; at most "
                    + "\(limit) are allowed (offset.metadata.max.bytes)")
        }
        return CommittedOffset(
            partition: partition, topicName: topic.name, offset: entry.offset,
            // Negative means unknown, as in Kafka's protocol.
            leaderEpoch: entry.leaderEpoch.flatMap { $0.rawValue < 0 ? nil : $0 },
            metadata: entry.metadata,
            committedAt: context.wallClock)
    }

    // MARK: New partitions

    /// Commits offset 0 for new partitions of subscribed topics.
    ///
    /// G9: no record is skipped. Without a committed offset, members that reset to the latest offset would miss records
    /// produced before they discovered the partition.
    mutating func initializeNewPartitions(of changed: Set<TopicID>, since old: any GroupTopics) {
        for id in changed.sorted() {
            guard let topic = context.topics.topic(id) else { continue }
            let new = topic.partitions(from: old.topic(id)?.partitionCount ?? 0)
            guard !new.isEmpty else { continue }
            let readers =
                consumerGroups.values.filter { $0.subscribes(to: topic) }.map(\.name)
                + classicGroups.values.filter { $0.consumes(topic.name) }.map(\.name)
            for group in readers.sorted() { initializeOffsets(new, of: group) }
        }
    }

    /// Commits offset 0 for partitions added to the group's last topics while it was empty.
    mutating func initializeOffsetsOfNewPartitions(of group: String) {
        guard let known = consumerGroups[group]?.metadata.knownTopics, !known.isEmpty else {
            return
        }
        initializeOffsets(
            known.flatMap { id, count in
                context.topics.topic(id)?.partitions(from: count) ?? []
            }, of: group)
    }

    /// Commits offset 0 for those of the partitions that have no committed offset.
    ///
    /// X5: these offsets may overdraw the quota, since members could skip records without them. They cannot be exempt,
    /// because one new topic adds them to any number of groups.
    mutating func initializeOffsets(_ partitions: [TopicPartition], of group: String) {
        var starts: [CommittedOffset] = []
        for partition in partitions.sorted() where offsets[group]?[partition] == nil {
            guard let topic = context.topics.topic(partition.topic) else { continue }
            starts.append(
                CommittedOffset(
                    partition: partition, topicName: topic.name, offset: 0,
                    committedAt: context.wallClock))
        }
        let growth = starts.reduce(0) { $0 + $1.footprint + group.longIDOverhead }
        guard (try? checkOffsetCount(of: group, adding: starts)) != nil,
            context.allows(growth, to: group, mayOverdraw: true)
        else { return }
        for start in starts { store(start, of: group) }
        charge(group)
    }

    // MARK: Deletion

    mutating func deleteOffsets(
        of group: String, _ partitions: [TopicPartition]
    ) throws(Failure) -> GroupResponse {
        try checkGroupName(group)
        guard exists(group) else { throw .groupNotFound(group) }
        try group.checkRepetitions(partitions.count, of: "offsets", else: .invalidRequest)
        var errors: [Failure?] = []
        for partition in partitions {
            let topic =
                context.topics.topic(partition.topic)?.name ?? offsets[group]?[partition]?.topicName
            if let topic,
                consumerGroups[group]?.subscribes(to: topic) ?? classicGroups[group]?.subscribes(
                    to: topic)
                    ?? false
            {
                errors.append(
                    Failure(
                        .groupSubscribedToTopic,
                        "group '\(group)' is subscribed to '\(topic)'; stop its members first"))
            } else {
                removeOffset(of: group, partition)
                errors.append(nil)
            }
        }
        return .committed(errors)
    }

    mutating func deleteGroup(_ group: String) throws(Failure) -> GroupResponse {
        guard exists(group) else { throw .groupNotFound(group) }
        let count = consumerGroups[group]?.members.count ?? classicGroups[group]?.members.count ?? 0
        guard count == 0 else { throw .groupHasMembers(group, count: count) }
        for committed in offsets[group]?.sorted ?? [] {
            removeOffset(of: group, committed.partition)
        }
        for id in pendingOffsets[group]?.keys.sorted() ?? [] {
            removePendingOffsets(of: group, producerID: id)
        }
        removeEmptyGroup(group)
        return .done
    }

    mutating func removeOffset(of group: String, _ partition: TopicPartition) {
        guard let removed = offsets[group]?.remove(partition) else { return }
        if offsets[group]?.isEmpty == true { offsets[group] = nil }
        context.output.records.append(
            .offsetRemoved(
                group: group, topicName: removed.topicName, partition: partition.partition))
    }

    /// Removes a group that has no members and no offsets.
    mutating func removeEmptyGroup(_ group: String) {
        // A pending member gets `UNKNOWN_MEMBER_ID` when it joins.
        classicGroups[group]?.failParkedRequests(&context)
        let isStored =
            consumerGroups.removeValue(forKey: group) != nil
            || classicGroups.removeValue(forKey: group).map { !$0.isUnused } == true
        if isStored { context.output.records.append(.groupRemoved(group)) }
        charge(group)
    }

    package func exists(_ group: String) -> Bool {
        offsets[group] != nil || consumerGroups[group] != nil || classicGroups[group] != nil
            || pendingOffsets[group] != nil
    }

    /// Removes the offsets of deleted topics, so that a recreated topic does not inherit them.
    mutating func removeOffsetsOfDeletedTopics() {
        var deleted: [(group: String, topic: TopicID)] = []
        for (group, offsets) in offsets {
            for topic in offsets.topics where context.topics.isDeleted(topic) {
                deleted.append((group, topic))
            }
        }
        for (group, topic) in deleted.sorted(by: { ($0.group, $0.topic) < ($1.group, $1.topic) }) {
            for committed in offsets[group]?.offsets(in: topic) ?? [] {
                if context.breaks(.offsetsInherited) {
                    var inherited = committed
                    guard let recreated = context.topics.topic(named: committed.topicName) else {
                        continue
                    }
                    inherited.partition.topic = recreated.id
                    offsets[group]?.set(inherited)
                } else {
                    removeOffset(of: group, committed.partition)
                }
            }
        }
    }
}

extension Result<CommittedOffset, Essentials.Failure> {
    var rejection: Failure? { if case .failure(let error) = self { error } else { nil } }
}

/// The member that sent a commit.
struct Committer {
    var id: String
    var member: GroupMember
    /// The member epoch in the request.
    var epoch: Int32
    var assignmentEpochs: [TopicPartition: Int32]

    /// Returns whether the member owns or is revoking the partition, and already had it in the request's epoch.
    func owns(_ partition: TopicPartition) -> Bool {
        member.owns(partition) && assignmentEpochs[partition] ?? 0 <= epoch
    }
}

extension ConsumerGroup {
    /// Validates the committing member; returns `nil` if it need not own the partitions.
    ///
    /// G4: stale commits are rejected. A member without a stream must send its current epoch. One with a stream may lag
    /// behind its events, so it may send any epoch since the stream opened, for partitions owned since that epoch.
    func committer(_ request: OffsetCommitRequest) throws(Failure) -> Committer? {
        let id = request.member
        if id.isEmpty, request.epoch < 0 {
            guard members.isEmpty else { throw .commitByNonMember(name, count: members.count) }
            return nil
        }
        let member = try member(id, instance: request.instance)
        let oldest = streams[id]?.firstEpoch ?? member.epoch
        guard request.epoch >= oldest, request.epoch <= member.epoch else {
            guard !member.isClassic else {
                throw .illegalGeneration(request.epoch, of: name, now: member.epoch)
            }
            throw Failure(
                .staleMemberEpoch,
                "member '\(id)' is in epoch \(member.epoch), not \(request.epoch); retry with the current "
                    + "epoch for the partitions that it still owns")
        }
        // G4: the epoch of such a member changes with each revocation, which fences its delayed commits.
        if request.followsKafkaRules, streams[id] == nil, !member.isTemporarilyAbsent { return nil }
        return Committer(
            id: id, member: member, epoch: request.epoch,
            assignmentEpochs: streams[id]?.assignmentEpochs ?? [:])
    }
}
