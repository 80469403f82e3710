import Coordination
import Essentials
import Groups

/// Topics, their records, and operators who alter committed offsets.
extension GroupSimulation {
    enum OperatorRequest {
        case reset(GroupChecker.Key, attempt: Int, sentAt: MonotonicTime)
        case deletion(group: String, attempts: [(key: GroupChecker.Key, number: Int)])
    }

    func createTopic(_ name: String) {
        var next = topics[topics.count - 1]
        let id = next.topic(named: name)?.id ?? .random(using: &generator)
        let count = (next.topic(named: name)?.partitionCount ?? 0) + random(1...4)
        next.set(name, partitionCount: count, id: id)
        topics.append(next)
        logEvent("\(name) has \(count) partitions")
    }

    func changeTopics() {
        guard isFaulty else { return }
        let name = "topic-\(random(0...plan.topicCount - 1))"
        if topics[topics.count - 1].topic(named: name) != nil, chance(0.6) {
            topics.append(topics[topics.count - 1])
            topics[topics.count - 1].delete(name)
            logEvent("\(name) is deleted")
        } else {
            createTopic(name)
        }
        for broker in brokers.indices {
            schedule(
                .metadata(broker: broker, version: topics.count - 1),
                after: .milliseconds(chance(0.2) ? random(1...1_500) : random(1...20)))
        }
        schedule(.changeTopics, after: .milliseconds(random(200...8_000)))
    }

    func learnTopics(_ broker: Int, _ version: Int) {
        guard version > brokers[broker].metadataVersion else { return }
        let old = topics[brokers[broker].metadataVersion].topics
        let new = topics[version].topics
        brokers[broker].metadataVersion = version
        var changed: Set<TopicID> = []
        for name in Set(old.keys).union(new.keys) where old[name] != new[name] {
            changed.formUnion([old[name]?.id, new[name]?.id].compactMap(\.self))
        }
        step(.topicsChanged(topics[version], changed), at: broker)
    }

    func produce() {
        guard isFaulty else { return }
        if let partition = topics[topics.count - 1].partitions.randomElement(using: &generator) {
            highWatermarks[partition, default: 0] += Int64(random(1...60))
        }
        schedule(.produce, after: .milliseconds(random(10...200)))
    }

    // MARK: Operators

    func sendOperatorRequest() {
        guard isFaulty else { return }
        schedule(.outsider, after: .milliseconds(random(100...2_500)))
        let group = "group-\(random(0...plan.groupCount - 1))"
        let partitions = topics[topics.count - 1].partitions
        guard let partition = partitions.randomElement(using: &generator),
            brokers[leader].pausedUntil <= now, case .coordinating = brokers[leader].role
        else { return }
        callCount += 1
        let call = PendingRequestID(callCount)
        let key = GroupChecker.Key(group: group, partition: partition)
        if chance(0.7) {
            let offset = Int64(random(0...Int(highWatermarks[partition] ?? 0)))
            let attempt = checker.tries(toCommit: offset, key)
            // Resetting an offset may skip records.
            checker.finished(key, upTo: offset)
            outsiderCalls[call] = .reset(key, attempt: attempt, sentAt: now)
            let entry = OffsetCommitRequest.Entry(partition: partition, offset: Offset(offset))
            step(.commit(OffsetCommitRequest(group: group, entries: [entry]), call), at: leader)
        } else {
            let attempts = partitions.map { partition in
                let key = GroupChecker.Key(group: group, partition: partition)
                return (key, checker.tries(toCommit: nil, key))
            }
            outsiderCalls[call] = .deletion(group: group, attempts: attempts)
            step(.deleteGroup(group, call), at: leader)
        }
    }

    func handleResponse(_ call: OperatorRequest, _ result: Result<GroupWorkDone, Failure>) {
        switch call {
        case .reset(let key, let attempt, let sentAt):
            var isAccepted = false
            if case .success(.groups(.committed(let rejections))) = result {
                isAccepted = rejections == [nil]
            }
            checker.responded(attempt, key, isAccepted: isAccepted)
            guard isAccepted else { return }
            checkOutsider(key.group, sentAt: sentAt)
        case .deletion(let group, let attempts):
            var isAccepted = false
            if case .success = result { isAccepted = true }
            if isAccepted { checker.deleted(group) }
            for (key, attempt) in attempts {
                checker.responded(attempt, key, isAccepted: isAccepted)
            }
        }
    }
}
