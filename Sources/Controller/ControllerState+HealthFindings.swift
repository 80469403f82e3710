package import Essentials
import HashTreeCollections
import Metadata

/// The findings of `millrace cluster health` that only the active controller can detect.
extension ControllerState {
    /// H1: each finding names its subject and the next step.
    package func problems(now: MonotonicTime) -> [HealthFinding] {
        let others = internalTopicProblems + reassignmentProblems + limitProblems
        return brokerProblems(now: now) + others.map { HealthFinding($0) }
    }

    /// A broker with a stalled loop may be unable to respond to anything, so the controller reports it.
    private func brokerProblems(now: MonotonicTime) -> [HealthFinding] {
        image.brokers.values.sorted { $0.id < $1.id }.compactMap { broker -> HealthFinding? in
            guard hasValidSession(broker.id, at: now) else { return nil }
            if readiness.report(of: broker)?.hasStalledLoop == true {
                return HealthFinding(
                    "broker \(broker.id) is fenced because a data event loop makes no progress; "
                        + "check its log and its disks, and restart it", unavailableNode: broker.id)
            }
            guard broker.isActive, readiness.isUnreachable(broker.id) else { return nil }
            return HealthFinding(readiness.reason(broker.id, in: image))
        }
    }

    private var internalTopicProblems: [String] {
        var problems = uncompactedInternalTopics.map {
            "internal topic \($0) is not compacted; the controller corrects that, see "
                + "`millrace cluster changes`"
        }
        guard let intended = internalReplicationFactor else { return problems }
        let factor = min(intended, image.activeBrokers.count { !image.isCordoned($0.id) })
        for topic in InternalTopics.all.compactMap(image.topic(named:)) {
            let lacking = topic.partitions.filter { $0.originalReplicas.count < factor }
            guard !lacking.isEmpty else { continue }
            let advice =
                if lacking.contains(where: { $0.isPinned && !$0.isBeingReassigned }) {
                    "run `millrace partition reassign \(topic.name) --unpin`, or lower "
                        + "offsets.topic.replication.factor"
                } else if lacking.contains(where: \.isBeingReassigned) {
                    "they are being added, see `millrace partition reassign --status`"
                } else {
                    "they are added once the brokers are ready, or at once by `millrace partition "
                        + "reassign \(topic.name) --replication-factor \(factor)`"
                }
            problems.append(
                "internal topic \(topic.name) has \(counted(lacking.count, "partition")) with fewer "
                    + "than \(factor) replicas; \(advice)")
        }
        return problems
    }

    /// Reassignments that can't complete as the cluster is now; leaders report copies that make no progress.
    private var reassignmentProblems: [String] {
        var stuck: [String: [TopicPartition]] = [:]
        for id in image.reassigningPartitions {
            guard let cause = image.partition(id).flatMap(blockingReason(to:)) else { continue }
            stuck[cause, default: []].append(id)
        }
        return stuck.sorted { $0.key < $1.key }.map { cause, partitions in
            "the reassignment of \(image.names(of: partitions)) is stuck, as \(cause); correct that, "
                + "or run `millrace partition reassign --cancel`"
        }
    }

    private func blockingReason(to reassignment: PartitionState) -> String? {
        for broker in reassignment.targetReplicas where !reassignment.isr.contains(broker) {
            if !image.isActive(broker) { return "broker \(broker) is down" }
            if reassignment.offlineReplicas.contains(broker) {
                return "broker \(broker) can't use the log"
            }
            if isFull(broker) { return "the disks of broker \(broker) are full" }
        }
        return reassignment.leader == nil ? "there is no leader to copy from" : nil
    }
}
