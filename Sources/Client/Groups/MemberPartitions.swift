import NIOCore

/// Decides the steps that reconcile a member's partitions with its assignment.
///
/// A partition is *assigning*, then *consuming*, *revoking* while its records in progress are finished, and *releasing*
/// while its last offset is committed. If it is assigned again meanwhile, it starts over after the release.
struct MemberPartitions {
    struct AssignedPartition: Equatable {
        var topicID: String
        /// The committed offset, if any.
        var committed: GroupOffset?
    }

    enum Step: Equatable {
        /// Notify the application that these partitions were lost.
        case lose([TopicPartition])
        /// Start consuming these partitions.
        case start([TopicPartition])
        /// Commit the processed records of these partitions and release them.
        case release([TopicPartition])
    }

    private enum Stage: Equatable {
        case assigning
        case consuming
        case revoking(until: NIODeadline)
        case releasing(until: NIODeadline)

        /// When the partition is released regardless of processing.
        var deadline: NIODeadline? {
            switch self {
            case .assigning, .consuming: nil
            case .revoking(let deadline), .releasing(let deadline): deadline
            }
        }
    }

    private struct OwnedPartition {
        let topicID: String
        var stage: Stage

        var isRevoking: Bool { if case .revoking = stage { true } else { false } }
    }

    private var assigned: [TopicPartition: AssignedPartition] = [:]
    private var localPartitions: [TopicPartition: OwnedPartition] = [:]
    /// The lost partitions of which the application has not been notified yet.
    private var lost: [TopicPartition] = []
    /// Whether released partitions have yet to be reported to the coordinator.
    var needsAcknowledgement = false

    var isEmpty: Bool { localPartitions.isEmpty && lost.isEmpty }

    /// The partitions to report as owned, by topic.
    ///
    /// This includes assigned partitions that are not started yet, which the coordinator would otherwise reassign.
    var owned: [(topic: String, topicID: String, partitions: [Int32])] {
        let ids = assigned.mapValues(\.topicID).merging(localPartitions.mapValues(\.topicID)) {
            _, id in id
        }
        return Dictionary(grouping: ids.keys) { $0.topic }.sorted { $0.key < $1.key }
            .compactMap { topic, names in
                guard let first = names.first, let id = ids[first] else { return nil }
                return (topic, id, names.map(\.partition).sorted())
            }
    }

    /// When `expire` is due.
    var nextDeadline: NIODeadline? { localPartitions.values.compactMap(\.stage.deadline).min() }

    /// Applies an assignment and returns the partitions whose delivery must stop.
    ///
    /// - Parameter deadline: The time by which revoked partitions must be released.
    mutating func assign(
        _ partitions: [TopicPartition: AssignedPartition], until deadline: NIODeadline
    ) -> (revoked: [TopicPartition], lost: [TopicPartition]) {
        // A partition that was never started is released implicitly, but the coordinator must still be informed.
        if assigned.keys.contains(where: { localPartitions[$0] == nil && partitions[$0] == nil }) {
            needsAcknowledgement = true
        }
        assigned = partitions
        var revoked: [TopicPartition] = []
        var replaced: [TopicPartition] = []
        for (name, partition) in localPartitions {
            if let new = partitions[name] {
                // The topic was deleted and recreated under the same name.
                if new.topicID != partition.topicID { replaced.append(name) }
            } else if partition.stage.deadline == nil {
                localPartitions[name]?.stage = .revoking(until: deadline)
                revoked.append(name)
            }
        }
        lose(replaced)
        return (revoked.sorted(), replaced.sorted())
    }

    /// Returns the next step, which must be completed before the next call.
    ///
    /// - Parameter busy: Returns the partitions with records in progress.
    mutating func nextStep(busy: () -> Set<TopicPartition>) -> Step? {
        if !lost.isEmpty {
            defer { lost = [] }
            return .lose(lost.sorted())
        }
        let new = assigned.filter { localPartitions[$0.key] == nil }
        if !new.isEmpty {
            for (name, assigned) in new {
                localPartitions[name] = OwnedPartition(topicID: assigned.topicID, stage: .assigning)
            }
            return .start(new.keys.sorted())
        }
        let revoked = localPartitions.filter { $0.value.isRevoking }
        guard !revoked.isEmpty else { return nil }
        let busyPartitions = busy()
        let done = revoked.keys.filter { !busyPartitions.contains($0) }.sorted()
        guard !done.isEmpty else { return nil }
        for name in done {
            if let deadline = localPartitions[name]?.stage.deadline {
                localPartitions[name]?.stage = .releasing(until: deadline)
            }
        }
        return .release(done)
    }

    /// Starts consuming those of `names` that are still assigned, and returns their committed offsets.
    mutating func finishAssigning(_ names: [TopicPartition]) -> [(
        name: TopicPartition, committed: GroupOffset?
    )] {
        names.compactMap { name in
            guard localPartitions[name]?.stage == .assigning, let assigned = assigned[name] else {
                return nil
            }
            localPartitions[name]?.stage = .consuming
            return (name, assigned.committed)
        }
    }

    /// Returns whether the partition is assigned but not yet being consumed.
    func isAssigning(_ name: TopicPartition) -> Bool { localPartitions[name]?.stage == .assigning }

    /// Returns the committed offset of a partition that is assigned but not yet being consumed.
    func pendingStartOffset(of name: TopicPartition) -> Int64? {
        if let stage = localPartitions[name]?.stage, stage != .assigning { return nil }
        return assigned[name]?.committed?.offset
    }

    /// Completes the release of partitions and returns them, except for those that had already expired.
    ///
    /// - Parameter offsets: Their processed positions, in case they have been assigned again.
    mutating func finishReleasing(
        _ names: [TopicPartition], at offsets: [GroupOffset]
    ) -> [TopicPartition] {
        for offset in offsets where assigned[offset.topicPartition] != nil {
            assigned[offset.topicPartition]?.committed = offset
        }
        return names.filter { name in
            guard case .releasing = localPartitions[name]?.stage else { return false }
            localPartitions[name] = nil
            needsAcknowledgement = true
            return true
        }
    }

    /// Marks the partitions that were not released in time as lost, and returns them.
    mutating func expire(now: NIODeadline) -> [TopicPartition] {
        let late = localPartitions.filter { $0.value.stage.deadline.map { $0 <= now } ?? false }
            .keys.sorted()
        lose(late)
        return late
    }

    /// Marks all partitions as lost, and returns them.
    mutating func loseAll() -> [TopicPartition] {
        let names = localPartitions.keys.sorted()
        assigned = [:]
        lose(names)
        needsAcknowledgement = false
        return names
    }

    private mutating func lose(_ names: [TopicPartition]) {
        for name in names { localPartitions[name] = nil }
        lost += names
        if !names.isEmpty { needsAcknowledgement = true }
    }
}
