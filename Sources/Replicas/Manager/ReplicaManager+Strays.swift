import Essentials
import Logging
import Metadata
package import NIOCore
package import Storage
import Synchronization

/// Restoring a stray log at an operator's request.
extension ReplicaManager {
    /// Replaces a replica's empty, recreated log with the stray log of the same partition.
    ///
    /// Needed when the stray's topic id is unknown and no other replica has the records.
    package func useStray(named name: String) -> EventLoopFuture<Void> {
        guard let (disk, stray) = disks.stray(named: name) else {
            return failedFuture(.resourceNotFound, "there is no stray log '\(name)'")
        }
        let folder = stray.folder
        guard let replica = replica(topic: folder.topic, partition: folder.partition) else {
            return failedFuture(
                .unknownTopicOrPartition, "\(folder) is not assigned to broker \(options.nodeID)")
        }
        return replica.eventLoop.submit { [self] in
            guard pendingOperations.begin() else {
                throw Failure(.replicaNotAvailable, "broker \(options.nodeID) is stopping")
            }
            guard let empty = replica.releaseEmptyLog() else {
                pendingOperations.end()
                throw Failure(
                    .invalidRequest, "the replica of \(folder) has records, or is being opened")
            }
            onStorageThread { [self] in
                do throws(LogError) {
                    try disks.replace(empty, in: folder, by: stray, of: replica.id.topic, on: disk)
                } catch {
                    logger.error(
                        "failed to restore a stray log",
                        metadata: ["path": "\(name)", "error": "\(error)"])
                }
                pendingOperations.end()
                // If the replacement failed, this reopens the old log.
                controlLoop.execute { self.open(replica) }
            }
        }
    }

    private func failedFuture(_ code: ErrorCode, _ reason: String) -> EventLoopFuture<Void> {
        controlLoop.makeFailedFuture(Failure(code, reason))
    }
}

extension Replica {
    /// Releases the log if it is corrupt and empty.
    fileprivate func releaseEmptyLog() -> OpenedLog? {
        guard repair.corruptLog?.opened.log.byteCount == 0 else { return nil }
        // The state of this log does not apply to its replacement.
        reopener.forgetAbandonedLog()
        return repair.takeCorruptLog()?.opened
    }
}

extension MetadataImage {
    /// Whether a stray log may belong to a partition that has no leader, and so must not be deleted (C19).
    package func mayNeed(_ stray: StrayLog) -> Bool {
        guard let topic = topic(named: stray.folder.topic), stray.topicID ?? topic.id == topic.id,
            let state = partition(
                TopicPartition(topic: topic.id, partition: stray.folder.partition))
        else { return false }
        return state.leader == nil
    }
}

extension ReplicaDisks {
    package func stray(named name: String) -> (disk: ReplicaDisk, stray: StrayLog)? {
        let all = strays.withLock { $0 }
        for (disk, strays) in zip(disks, all) where !disk.hasFailed {
            if let stray = strays.first(where: { $0.name == name }) { return (disk, stray) }
        }
        return nil
    }

    /// Deletes an empty log and assigns a stray log to the topic, so that the stray is opened next.
    fileprivate func replace(
        _ empty: OpenedLog, in folder: PartitionFolder, by stray: StrayLog, of topicID: TopicID,
        on disk: ReplicaDisk
    ) throws(LogError) {
        try disk.directory.claim(stray, for: topicID)
        setOwner(of: stray, topicID, on: disk)
        let leftover = try empty.disk.directory.deleteLog(empty.log)
        forget(folder)
        try empty.disk.directory.removeDeleted(leftover)
    }
}
