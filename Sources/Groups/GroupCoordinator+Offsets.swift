internal import Coordination
internal import Essentials

extension GroupCoordinator {
    // MARK: Commits

    mutating func commit(_ request: OffsetCommitRequest) throws(Failure) -> GroupAnswer {
        let results = admit(try check(request), to: request.group)
        for case .success(let committed) in results { store(committed, of: request.group) }
        return .committed(results.map(\.refusal))
    }

    /// What each entry of the request would commit, or why it may not.
    ///
    /// - Parameter fencing: whether it matters who commits.
    mutating func check(
        _ request: OffsetCommitRequest, fencing: Bool = true
    ) throws(Failure) -> [Result<CommittedOffset, Failure>] {
        try checkGroupName(request.group)
        try checkMemberNames(request.member, request.instance)
        let committer = fencing ? try committer(request) : nil
        return request.entries.map { entry in
            Result { () throws(Failure) in try offset(of: entry, by: committer) }
        }
    }

    /// Refuses the offsets that would make the group grow, if they do not fit; the others are committed all the same.
    mutating func admit(
        _ results: [Result<CommittedOffset, Failure>], to group: String
    ) -> [Result<CommittedOffset, Failure>] {
        let known = offsets[group]
        let growth = { (new: CommittedOffset) in
            max(0, new.footprint - (known?[new.partition]?.footprint ?? 0))
        }
        var sum = 0
        for case .success(let committed) in results { sum += growth(committed) }
        do throws(Failure) {
            try context.accounts.admit(
                sum, to: group, by: context.caller, isNew: isNew(group),
                else: .invalidCommitOffsetSize)
            return results
        } catch {
            return results.map { $0.flatMap { growth($0) > 0 ? .failure(error) : .success($0) } }
        }
    }

    mutating func store(_ committed: CommittedOffset, of group: String) {
        offsets[group, default: GroupOffsets()].set(committed)
        context.output.records.append(.offset(group: group, committed))
    }

    /// Who commits; `nil` for someone from outside, and where the members' partitions are not known.
    private mutating func committer(
        _ request: OffsetCommitRequest
    ) throws(Failure) -> Committer? {
        if context.breaks(.commitsNotFenced) { return nil }
        if let group = consumers[request.group] { return try group.committer(request) }
        if classics[request.group] != nil {
            try classics[request.group]?.checkCommit(request, &context)
            return nil
        }
        guard request.member.isEmpty, request.epoch < 0 else {
            throw .unknownMember(request.member, of: request.group)
        }
        return nil
    }

    private func offset(
        of entry: OffsetCommitRequest.Entry, by committer: Committer?
    ) throws(Failure) -> CommittedOffset {
        let partition = entry.partition
        guard let topic = context.topics.topic(partition.topic),
            (0..<topic.partitionCount).contains(Int(partition.partition))
        else {
            throw Failure(
                .unknownTopicOrPartition,
                "there is no partition \(partition); it may have been deleted, or is too new to be known "
                    + "here")
        }
        if let committer, !committer.has(partition) {
            throw Failure(
                committer.member.isClassic ? .rebalanceInProgress : .staleMemberEpoch,
                "member '\(committer.id)' does not have \(topic.name)-\(partition.partition) any more: drop its "
                    + "records, another member reads them again")
        }
        guard entry.offset >= 0 else {
            throw Failure(
                .invalidRequest,
                "offset \(entry.offset) can't be committed: the next record to be read has offset 0 or "
                    + "more")
        }
        // The stored form has an `int16` for the length.
        let limit = min(context.settings.maxMetadataBytes, Int(Int16.max))
        guard entry.metadata.utf8.count <= limit else {
            throw Failure(
                .offsetMetadataTooLarge,
                "the text committed with an offset has \(entry.metadata.utf8.count) bytes; at most "
                    + "\(limit) are allowed (offset.metadata.max.bytes)")
        }
        return CommittedOffset(
            partition: partition, topicName: topic.name, offset: entry.offset,
            // Below 0 means unknown, as in Kafka's protocol.
            leaderEpoch: entry.leaderEpoch.flatMap { $0.rawValue < 0 ? nil : $0 },
            metadata: entry.metadata,
            committedAt: context.wallClock)
    }

    // MARK: New partitions

    /// Groups read what is new in their topics from its beginning.
    ///
    /// Nothing in a new partition is older than the members' wish to read the topic. But where a group has no offset,
    /// members may begin at the end, and would leave out what was written before they heard of the partition.
    mutating func beginNewPartitions(of changed: Set<TopicID>, since old: any GroupTopics) {
        for id in changed.sorted() {
            guard let topic = context.topics.topic(id) else { continue }
            let new = topic.partitions(from: old.topic(id)?.partitionCount ?? 0)
            guard !new.isEmpty else { continue }
            let readers =
                consumers.values.filter { $0.subscribes(to: topic) }.map(\.name)
                + classics.values.filter { $0.consumes(topic.name) }.map(\.name)
            for group in readers.sorted() { begin(new, of: group) }
        }
    }

    /// The same for what has come while a group had no members, in the topics that the last ones read.
    mutating func beginGrownTopics(of group: String) {
        guard let known = consumers[group]?.head.knownTopics, !known.isEmpty else { return }
        begin(
            known.flatMap { id, count in
                context.topics.topic(id)?.partitions(from: count) ?? []
            }, of: group)
    }

    /// Notes that the group has read nothing of these, unless it has committed something there.
    ///
    /// Members could skip records without these offsets, so they may overdraw the limit. They can't be exempt from it, because
    /// one new topic adds them to any number of groups.
    mutating func begin(_ partitions: [TopicPartition], of group: String) {
        var starts: [CommittedOffset] = []
        for partition in partitions.sorted() where offsets[group]?[partition] == nil {
            guard let topic = context.topics.topic(partition.topic) else { continue }
            starts.append(
                CommittedOffset(
                    partition: partition, topicName: topic.name, offset: 0,
                    committedAt: context.wallClock))
        }
        let growth = starts.reduce(0) { $0 + $1.footprint }
        guard context.allows(growth, to: group, mayOverdraw: true) else { return }
        for start in starts { store(start, of: group) }
        charge(group)
    }

    // MARK: Deletion

    mutating func deleteOffsets(
        of group: String, _ partitions: [TopicPartition]
    ) throws(Failure) -> GroupAnswer {
        try checkGroupName(group)
        guard exists(group) else { throw .groupNotFound(group) }
        var refusals: [Failure?] = []
        for partition in partitions {
            let topic =
                context.topics.topic(partition.topic)?.name ?? offsets[group]?[partition]?.topicName
            if let topic,
                consumers[group]?.subscribes(to: topic) ?? classics[group]?.subscribes(to: topic)
                    ?? false
            {
                refusals.append(
                    Failure(
                        .groupSubscribedToTopic,
                        "members of group '\(group)' read '\(topic)'; stop them first"))
            } else {
                removeOffset(of: group, partition)
                refusals.append(nil)
            }
        }
        return .committed(refusals)
    }

    mutating func deleteGroup(_ group: String) throws(Failure) -> GroupAnswer {
        try checkGroupName(group)
        guard exists(group) else { throw .groupNotFound(group) }
        let count = consumers[group]?.members.count ?? classics[group]?.members.count ?? 0
        guard count == 0 else { throw .groupHasMembers(group, count: count) }
        for committed in offsets[group]?.sorted ?? [] {
            removeOffset(of: group, committed.partition)
        }
        for id in pending[group]?.keys.sorted() ?? [] { removePending(of: group, producerID: id) }
        removeEmpty(group)
        return .done
    }

    private mutating func removeOffset(of group: String, _ partition: TopicPartition) {
        guard let removed = offsets[group]?.remove(partition) else { return }
        if offsets[group]?.isEmpty == true { offsets[group] = nil }
        context.output.records.append(
            .offsetRemoved(
                group: group, topicName: removed.topicName, partition: partition.partition))
    }

    /// Forgets a group without members and offsets.
    private mutating func removeEmpty(_ group: String) {
        // A client that was told its id finds out when it joins.
        classics[group]?.dismissCalls(&context)
        let isOnRecord =
            consumers.removeValue(forKey: group) != nil
            || classics.removeValue(forKey: group).map { !$0.isVoid } == true
        if isOnRecord { context.output.records.append(.groupRemoved(group)) }
        charge(group)
    }

    func exists(_ group: String) -> Bool {
        offsets[group] != nil || consumers[group] != nil || classics[group] != nil
            || pending[group] != nil
    }

    /// Since when the group has had no members; 0 if it never had any, `nil` while it has.
    private func emptySince(_ group: String) -> Int64? {
        if let group = consumers[group] {
            return group.members.isEmpty ? group.head.emptySince : nil
        }
        if let group = classics[group] {
            return group.members.isEmpty ? group.head.emptySince : nil
        }
        return 0
    }

    /// A topic that is made again under the name of a deleted one does not inherit its offsets.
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
                    guard let heir = context.topics.topic(named: committed.topicName) else {
                        continue
                    }
                    inherited.partition.topic = heir.id
                    offsets[group]?.set(inherited)
                } else {
                    removeOffset(of: group, committed.partition)
                }
            }
        }
    }

    /// Removes the offsets of groups that have had no members for the retention time, and what is left of groups
    /// without offsets.
    mutating func removeExpired() {
        let limit = context.wallClock - context.settings.offsetsRetention.milliseconds
        var expired: [(group: String, partition: TopicPartition)] = []
        for (group, offsets) in offsets {
            guard let emptySince = emptySince(group), emptySince <= limit else { continue }
            for committed in offsets.sorted where committed.committedAt <= limit {
                expired.append((group, committed.partition))
            }
        }
        for (group, partition) in expired.sorted(by: {
            ($0.group, $0.partition) < ($1.group, $1.partition)
        }) {
            removeOffset(of: group, partition)
        }

        // A process that starts again soon finds the epochs that its group had.
        let recent = context.wallClock - context.settings.retentionCheckInterval.milliseconds
        let left = (Array(consumers.keys) + classics.keys).filter { group in
            offsets[group] == nil && emptySince(group).map { $0 <= recent } == true
        }
        for group in left.sorted() { removeEmpty(group) }
    }
}

extension Result<CommittedOffset, Essentials.Failure> {
    var refusal: Failure? { if case .failure(let error) = self { error } else { nil } }
}

/// A member that commits.
struct Committer {
    var id: String
    var member: GroupMember
    /// The epoch that it names, and those in which it was given partitions since.
    var epoch: Int32
    var givenIn: [TopicPartition: Int32]

    /// Whether the member has, or is giving up, what it had in the epoch that it names.
    func has(_ partition: TopicPartition) -> Bool {
        member.has(partition) && givenIn[partition] ?? 0 <= epoch
    }
}

extension ConsumerGroup {
    /// Who commits; `nil` for someone from outside.
    ///
    /// A member without a stream has to name its newest epoch. One with a stream may not have come to the newest
    /// event yet: it may name any epoch since the stream was opened, for what it has had since then.
    func committer(_ request: OffsetCommitRequest) throws(Failure) -> Committer? {
        let id = request.member
        if id.isEmpty, request.epoch < 0 {
            guard members.isEmpty else { throw .onlyMembersCommit(name, count: members.count) }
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
                "member '\(id)' is in epoch \(member.epoch), not \(request.epoch); commit again with the "
                    + "newer one, for the partitions that it still has")
        }
        return Committer(
            id: id, member: member, epoch: request.epoch, givenIn: streams[id]?.givenIn ?? [:])
    }
}
