import Essentials
import HashTreeCollections
import Logging
import Metadata
package import Storage
import Synchronization

/// The log of a replica that is no longer assigned to this broker.
struct RemovedLog: Sendable {
    var log: Log
    var folder: PartitionFolder
    var topicID: TopicID
}

/// The removal of unused logs; every path that removes a log from its folder goes through here.
///
/// A log is deleted if its topic is known to be deleted or its replica reassigned. Otherwise it is quarantined as a
/// stray.
extension ReplicaDisks {
    func setDispositions(_ dispositions: LogDispositions) {
        self.dispositions.withLock { $0 = dispositions }
    }

    private func disposition(
        _ topic: TopicID, _ partition: Int32, lastEpoch: () -> LeaderEpoch
    ) -> LogDisposition {
        let dispositions = dispositions.withLock { $0 }
        return dispositions?.disposition(
            of: TopicPartition(topic: topic, partition: partition), lastEpoch: lastEpoch)
            ?? .unknown
    }

    /// Returns the latest leader epoch of the log in a folder, or the maximum epoch if it is unreadable.
    private func lastEpoch(of folder: String, in directory: LogDirectory) -> LeaderEpoch {
        let extent = directory.extent(of: folder)
        return extent.lastEpoch == .none && extent.size > 0
            ? LeaderEpoch(.max) : extent.lastEpoch
    }

    func decision(
        on folder: String, partition: Int32, in directory: LogDirectory
    ) throws(LogError) -> FolderDecision {
        let identity = try directory.identity(of: folder)
        return FolderDecision(
            disposition: identity.map {
                disposition($0.topicID, partition) { lastEpoch(of: folder, in: directory) }
            },
            isCertain: identity?.isFromFile ?? false, isEmpty: directory.isEmpty(folder))
    }

    // MARK: Removed replicas

    /// Deletes or quarantines the open logs of removed replicas, which frees their folder names.
    ///
    /// - Returns: the renamed folders of the deleted logs, for `removeFiles`.
    func remove(_ logs: [RemovedLog], on disk: ReplicaDisk) -> [String] {
        var deleted: [RemovedLog] = []
        var kept: [PartitionFolder] = []
        for removed in logs {
            let disposition = disposition(removed.topicID, removed.folder.partition) {
                removed.log.latestEpoch
            }
            if disposition == .deleted {
                deleted.append(removed)
                continue
            }
            kept.append(removed.folder)
            do throws(LogError) {
                try disk.directory.closeLog(removed.log)
            } catch {
                // The log is recovered when it is next opened.
                logger.warning(
                    "failed to close a log cleanly",
                    metadata: ["partition": "\(removed.folder)", "error": "\(error)"])
            }
        }
        attempt("quarantine logs", disk.directory.path) { () throws(LogError) in
            try quarantine(kept, on: disk)
        }
        var leftovers: [String] = []
        attempt("delete logs", disk.directory.path) { () throws(LogError) in
            let results = try disk.directory.deleteLogs(deleted.map(\.log))
            for (removed, result) in zip(deleted, results) {
                attempt("delete a log", "\(disk.directory.path)/\(removed.folder)") {
                    () throws(LogError) in
                    leftovers.append(try result.get())
                    forget(removed.folder)
                }
            }
        }
        if disk.hasFailed {
            for removed in logs { deferRemoval(removed.folder, topicID: removed.topicID, on: disk) }
        }
        return leftovers
    }

    /// Leaves a log in a failed directory for `reopen` to remove; removes it now if that has already run.
    private func deferRemoval(_ folder: PartitionFolder, topicID: TopicID, on disk: ReplicaDisk) {
        let id = TopicPartition(topic: topicID, partition: folder.partition)
        let isDeferred = placement.withLock { placement in
            guard let index = position(of: disk), disks[index].hasFailed else { return false }
            placement.forget(folder)
            placement.deferredRemovals[id] = index
            return true
        }
        guard !isDeferred else { return }
        attempt("remove a log", folder.name) { () throws(LogError) in
            try removeUnopened(folder, topicID: topicID)
        }
    }

    /// Removes a log that is not open, unless it may be another topic's.
    func removeUnopened(_ folder: PartitionFolder, topicID: TopicID) throws(LogError) {
        guard let disk = diskHolding(folder) else { return }
        defer { if disk.hasFailed { deferRemoval(folder, topicID: topicID, on: disk) } }
        guard !disk.hasFailed else { return }
        let identity = try disk.directory.identity(of: folder.name)
        guard identity == nil || identity?.topicID == topicID else { return }
        _ = try vacate(folder, on: disk)
    }

    /// Frees a folder name by deleting or quarantining the log that occupies it.
    ///
    /// - Returns: whether a log with records was quarantined.
    func vacate(_ folder: PartitionFolder, on disk: ReplicaDisk) throws(LogError) -> Bool {
        let directory = disk.directory
        guard directory.hasFolder(folder.name) else {
            forget(folder)
            return false
        }
        let hasRecords = directory.hasRecords(folder.name)
        switch try decision(on: folder.name, partition: folder.partition, in: directory) {
        case .delete:
            logger.info(
                "deleting an obsolete log", metadata: ["folder": "\(folder.name)"])
            let leftover = try directory.deleteLog(inFolder: folder.name)
            forget(folder)
            try directory.removeDeleted(leftover)
            return false
        case .keep, .quarantine:
            try quarantine([folder], on: disk)
            return hasRecords
        }
    }

    // MARK: Startup

    /// Removes the logs that are not assigned here: deletes those of deleted topics, and quarantines the rest.
    ///
    /// Must run before any log is opened, or a topic with the same name could take the folder.
    /// - Parameter isLedElsewhere: whether the partition's records can be fetched from another broker.
    func removeUnassigned(isLedElsewhere: (TopicPartition) -> Bool = { _ in true }) {
        let copies = placement.withLock { placement in
            defer { placement.duplicates = [:] }
            return placement.duplicates
        }
        for (folder, indices) in copies { resolveDuplicates(of: indices, folder, isLedElsewhere) }
        let dispositions = dispositions.withLock { $0 }
        for (index, disk) in disks.enumerated() where !disk.hasFailed {
            attempt("list stray logs", disk.directory.path) {
                () throws(LogError) in
                let found = try disk.directory.strays()
                strays.withLock { $0[index] = found }
            }
            let folders = placement.withLock { placement in
                placement.disk.filter {
                    $0.value == index && !placement.unresolvedDuplicates.contains($0.key)
                }
                .keys.sorted()
            }
            var unknown: [PartitionFolder] = []
            for folder in folders {
                attempt("remove a log", "\(disk.directory.path)/\(folder.name)") {
                    () throws(LogError) in
                    let decision = try decision(
                        on: folder.name, partition: folder.partition, in: disk.directory)
                    switch decision {
                    case .keep:
                        break
                    case .delete:
                        logger.info(
                            "deleting an obsolete log",
                            metadata: ["folder": "\(folder.name)"])
                        _ = try disk.directory.deleteLog(inFolder: folder.name)
                        forget(folder)
                    case .quarantine:
                        // An assigned replica handles the folder when it opens, and so detects that its records are
                        // missing.
                        if dispositions?.isAssigned(folder.topic, folder.partition) != true {
                            unknown.append(folder)
                        }
                    }
                }
            }
            attempt("quarantine logs", disk.directory.path) { () throws(LogError) in
                try quarantine(unknown, on: disk)
            }
        }
        removeDeletedStrays()
    }

    private func attempt(
        _ what: String, _ path: String, _ body: () throws(LogError) -> Void
    ) {
        do throws(LogError) {
            try body()
        } catch {
            logger.error("failed to \(what)", metadata: ["path": "\(path)", "error": "\(error)"])
        }
    }

    // MARK: Duplicate logs

    /// Keeps one of a partition's duplicate logs and removes the others; see `LogCopyDecision`.
    private func resolveDuplicates(
        of indices: [Int], _ folder: PartitionFolder, _ isLedElsewhere: (TopicPartition) -> Bool
    ) {
        var found: [(disk: ReplicaDisk, finding: LogCopyDecision.Found)] = []
        for disk in indices.map({ disks[$0] }) {
            if let finding = inspect(at: folder, in: disk.directory, isLedElsewhere) {
                found.append((disk, finding))
            }
        }
        let decisions = LogCopyDecision.decisions(for: found.map(\.finding))
        guard !decisions.contains(.leave) else {
            logger.error(
                "a log exists in several directories, and the current copy cannot be determined; none is used",
                metadata: ["folder": "\(folder)"])
            return placement.withLock { _ = $0.unresolvedDuplicates.insert(folder) }
        }
        for (copy, decision) in zip(found, decisions) where decision == .use {
            recordPlacement(folder, to: copy.disk)
        }
        for (copy, decision) in zip(found, decisions) where decision != .use {
            remove(folder, on: copy.disk, isDeleted: decision == .delete)
        }
    }

    /// Inspects the log in a folder; returns `nil` for an empty folder that a power loss left behind.
    func inspect(
        at folder: PartitionFolder, in directory: LogDirectory,
        _ isLedElsewhere: (TopicPartition) -> Bool
    ) -> LogCopyDecision.Found? {
        do throws(LogError) {
            guard let identity = try directory.identity(of: folder.name) else {
                return directory.isEmpty(folder.name) ? nil : .unreadable
            }
            let id = TopicPartition(topic: identity.topicID, partition: folder.partition)
            let disposition = disposition(id.topic, id.partition) {
                lastEpoch(of: folder.name, in: directory)
            }
            return .log(
                LogCopyDecision.Copy(
                    identity: identity, isAssigned: disposition == .assigned,
                    isTopicDeleted: disposition == .deleted, isLedElsewhere: isLedElsewhere(id),
                    hasRecords: directory.hasRecords(folder.name),
                    hadRecords: directory.checkpoint(of: folder.name).highWatermark > 0))
        } catch {
            logger.error(
                "failed to read the topic id of a log",
                metadata: ["path": "\(directory.path)/\(folder.name)", "error": "\(error)"])
            return .unreadable
        }
    }

    /// Deletes or quarantines a duplicate log.
    private func remove(_ folder: PartitionFolder, on disk: ReplicaDisk, isDeleted: Bool) {
        do throws(LogError) {
            if isDeleted {
                logger.info(
                    "deleting a log left over from a move or a deleted topic",
                    metadata: ["path": "\(disk.directory.path)/\(folder.name)"])
                _ = try disk.directory.deleteLog(inFolder: folder.name)
            } else {
                try quarantine([folder], on: disk)
            }
        } catch {
            logger.error(
                "failed to remove a duplicate log",
                metadata: ["path": "\(disk.directory.path)/\(folder.name)", "error": "\(error)"])
            // Failing the directory prevents a clean-shutdown marker, so this copy is not trusted if it is found alone.
            disk.directory.health.fail("failed to remove a duplicate of \(folder): \(error)")
        }
    }

    // MARK: Stray logs

    /// Quarantines logs as strays, and logs how to restore them.
    func quarantine(_ folders: [PartitionFolder], on disk: ReplicaDisk) throws(LogError) {
        guard !folders.isEmpty, let index = position(of: disk) else { return }
        let new = try disk.directory.quarantine(folders)
        for folder in folders where diskHolding(folder) === disk { forget(folder) }
        strays.withLock { $0[index] += new }
        let shown = new.prefix(10).map(\.name).joined(separator: ", ")
        logger.critical(
            """
            logs were quarantined as strays, because they are unreadable or their topics are not known \
            to be deleted; `millrace topic restore` lists and restores them
            """,
            metadata: [
                "count": "\(new.count)", "directory": "\(disk.directory.path)",
                "folders": "\(new.count > 10 ? shown + " ..." : shown)",
            ])
    }

    /// Restores the most complete stray log of a partition that has no log here.
    ///
    /// - Returns: the log's disk, or `nil` if there is no such stray.
    func restoreStray(_ folder: PartitionFolder, topicID: TopicID) throws(LogError) -> ReplicaDisk?
    {
        let all = strays.withLock { $0 }
        var best: (index: Int, stray: StrayLog, extent: LogExtent)?
        for (index, disk) in disks.enumerated() where !disk.hasFailed {
            for stray in all[index]
            where stray.topicID == topicID && stray.folder.partition == folder.partition {
                let extent = disk.directory.extent(of: stray.name)
                if let best, !best.extent.isExceeded(by: extent) { continue }
                best = (index, stray, extent)
            }
        }
        guard let (index, stray, extent) = best else { return nil }
        let disk = disks[index]
        try disk.directory.restore(stray, as: folder)
        strays.withLock { $0[index].removeAll { $0 == stray } }
        recordPlacement(folder, to: disk)
        logger.notice(
            "restored a stray log",
            metadata: [
                "path": "\(disk.directory.path)/\(folder.name)", "was": "\(stray.name)",
                "logEndOffset": "\(extent.logEndOffset)",
            ])
        return disk
    }

    /// Records the topic that a stray log belongs to.
    func setOwner(of stray: StrayLog, _ topicID: TopicID, on disk: ReplicaDisk) {
        guard let index = position(of: disk) else { return }
        strays.withLock { strays in
            for number in strays[index].indices where strays[index][number] == stray {
                strays[index][number].topicID = topicID
            }
        }
    }

    /// Deletes the stray logs whose topics are now known to be deleted.
    ///
    /// A reassignment is not sufficient, because a stray may hold records that no other log has.
    func removeDeletedStrays() {
        removeStrays { directory, stray throws(LogError) in
            guard let topicID = stray.topicID,
                self.dispositions.withLock({ $0?.image.topics[topicID] == nil }),
                self.disposition(
                    topicID, stray.folder.partition,
                    lastEpoch: { self.lastEpoch(of: stray.name, in: directory) }) == .deleted
            else { return false }
            return try directory.identity(of: stray.name)?.isFromFile == true
        }
    }

    /// Permanently deletes stray logs at an operator's request, and returns the names of those that existed.
    package func deleteStrays(named names: Set<String>) -> [String] {
        var deleted: [String] = []
        removeStrays { _, stray in
            guard names.contains(stray.name) else { return false }
            deleted.append(stray.name)
            return true
        }
        return deleted
    }

    /// The number of stray logs in online directories.
    package var strayCount: Int {
        strays.withLock { all in
            zip(disks, all).reduce(0) { $0 + ($1.0.hasFailed ? 0 : $1.1.count) }
        }
    }

    /// Returns the stray logs on one disk with their extents; may read from the disk.
    package func describeStrays(
        on disk: ReplicaDisk, where isWanted: (StrayLog) -> Bool
    ) -> [(stray: StrayLog, extent: LogExtent)] {
        guard !disk.hasFailed, let index = position(of: disk) else {
            return []
        }
        return strays.withLock { $0[index] }.filter(isWanted).map { stray in
            // Stray logs never change, so their extents are cached.
            let known = strayExtents.withLock { $0[stray.name] }
            let extent = known ?? disk.directory.extent(of: stray.name)
            strayExtents.withLock { $0[stray.name] = extent }
            return (stray, extent)
        }
    }

    private func removeStrays(
        _ isRemoved: (LogDirectory, StrayLog) throws(LogError) -> Bool
    ) {
        for (index, disk) in disks.enumerated() where !disk.hasFailed {
            for stray in strays.withLock({ $0[index] }) {
                attempt("delete a stray log", "\(disk.directory.path)/\(stray.name)") {
                    () throws(LogError) in
                    guard try isRemoved(disk.directory, stray) else { return }
                    logger.info(
                        "deleting a stray log",
                        metadata: ["path": "\(disk.directory.path)/\(stray.name)"])
                    let leftover = try disk.directory.deleteLog(inFolder: stray.name)
                    strays.withLock { $0[index].removeAll { $0 == stray } }
                    try disk.directory.removeDeleted(leftover)
                }
            }
        }
    }
}

extension LogExtent {
    /// Returns whether `other` has a later epoch, or is longer in the same epoch.
    fileprivate func isExceeded(by other: LogExtent) -> Bool {
        (lastEpoch, logEndOffset) < (other.lastEpoch, other.logEndOffset)
    }
}
