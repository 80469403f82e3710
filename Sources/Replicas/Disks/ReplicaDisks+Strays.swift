import Essentials
import HashTreeCollections
import Logging
import Metadata
package import Storage
import Synchronization

/// A log whose replica is not this broker's any more.
struct RemovedLog: Sendable {
    var log: Log
    var folder: PartitionFolder
    var topicID: TopicID
}

/// What becomes of logs that no replica uses: deleted if their topic is known to be, or their replica to have been
/// taken from this broker, else set aside.
///
/// Every way on which a log leaves its folder leads through here.
extension ReplicaDisks {
    /// Takes note of what is known of topics from now on.
    func know(_ fates: LogFates) {
        self.fates.withLock { $0 = fates }
    }

    /// - Parameter lastEpoch: the newest leader epoch that the log knows of.
    private func fate(
        _ topic: TopicID, _ partition: Int32, lastEpoch: () -> LeaderEpoch
    ) -> LogFate {
        let fates = fates.withLock { $0 }
        return fates?.fate(
            of: TopicPartition(topic: topic, partition: partition), lastEpoch: lastEpoch)
            ?? .unknown
    }

    /// The newest leader epoch that the log in a folder knows of; a later one than any there is if that can't be
    /// read.
    private func lastEpoch(of folder: String, in directory: LogDirectory) -> LeaderEpoch {
        let extent = directory.extent(of: folder)
        return extent.lastEpoch == .none && extent.size > 0
            ? LeaderEpoch(.max) : extent.lastEpoch
    }

    func verdict(
        on folder: String, partition: Int32, in directory: LogDirectory
    ) throws(LogError) -> FolderVerdict {
        let identity = try directory.identity(of: folder)
        return FolderVerdict(
            fate: identity.map {
                fate($0.topicID, partition) { lastEpoch(of: folder, in: directory) }
            },
            isCertain: identity?.isFromFile ?? false, isEmpty: directory.isEmpty(folder))
    }

    // MARK: Replicas that are removed

    /// Removes the open logs of replicas that this broker has no more, from the names of their folders.
    ///
    /// - Returns: what is left of those that are deleted, for `removeFiles`.
    func remove(_ logs: [RemovedLog], on disk: ReplicaDisk) -> [String] {
        var deleted: [RemovedLog] = []
        var kept: [PartitionFolder] = []
        for removed in logs {
            let fate = fate(removed.topicID, removed.folder.partition) { removed.log.latestEpoch }
            if fate == .deleted {
                deleted.append(removed)
                continue
            }
            kept.append(removed.folder)
            do throws(LogError) {
                try disk.directory.closeLog(removed.log)
            } catch {
                // It is looked through when somebody opens it again.
                logger.warning(
                    "a log was not closed in order",
                    metadata: ["partition": "\(removed.folder)", "error": "\(error)"])
            }
        }
        attempt("set logs aside", disk.directory.path) { () throws(LogError) in
            try setAside(kept, on: disk)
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
            for removed in logs { leaveBehind(removed.folder, topicID: removed.topicID, on: disk) }
        }
        return leftovers
    }

    /// Leaves a log in a failed directory for `reopen` to remove; removes it now if that has already run.
    private func leaveBehind(_ folder: PartitionFolder, topicID: TopicID, on disk: ReplicaDisk) {
        let id = TopicPartition(topic: topicID, partition: folder.partition)
        let isLeft = placement.withLock { placement in
            guard let index = position(of: disk), disks[index].hasFailed else { return false }
            placement.forget(folder)
            placement.leftBehind[id] = index
            return true
        }
        guard !isLeft else { return }
        attempt("remove a log", folder.name) { () throws(LogError) in
            try removeUnopened(folder, topicID: topicID)
        }
    }

    /// Removes a log that is not open, unless it may be another topic's.
    func removeUnopened(_ folder: PartitionFolder, topicID: TopicID) throws(LogError) {
        guard let disk = existing(folder) else { return }
        defer { if disk.hasFailed { leaveBehind(folder, topicID: topicID, on: disk) } }
        guard !disk.hasFailed else { return }
        let identity = try disk.directory.identity(of: folder.name)
        guard identity == nil || identity?.topicID == topicID else { return }
        _ = try makeWay(folder, on: disk)
    }

    /// Empties the name of a folder whose log is not the one that is wanted there.
    ///
    /// - Returns: whether records were set aside that somebody may rely on.
    func makeWay(_ folder: PartitionFolder, on disk: ReplicaDisk) throws(LogError) -> Bool {
        let directory = disk.directory
        guard directory.hasFolder(folder.name) else {
            forget(folder)
            return false
        }
        let hasRecords = directory.hasRecords(folder.name)
        switch try verdict(on: folder.name, partition: folder.partition, in: directory) {
        case .delete:
            logger.info(
                "deleting a log that nobody needs any more", metadata: ["folder": "\(folder.name)"])
            let leftover = try directory.deleteLog(inFolder: folder.name)
            forget(folder)
            try directory.removeDeleted(leftover)
            return false
        case .keep, .setAside:
            try setAside([folder], on: disk)
            return hasRecords
        }
    }

    // MARK: At the start

    /// Makes way for the logs that are assigned here: of all others, those whose topics were deleted go,
    /// and the rest is set aside.
    ///
    /// Before any log is opened, lest a topic of the same name is given the folder meanwhile.
    /// - Parameter isLedElsewhere: whether the partition's records can be fetched from another broker.
    func removeUnassigned(isLedElsewhere: (TopicPartition) -> Bool = { _ in true }) {
        let copies = placement.withLock { placement in
            defer { placement.copies = [:] }
            return placement.copies
        }
        for (folder, indices) in copies { choose(of: indices, folder, isLedElsewhere) }
        let fates = fates.withLock { $0 }
        for (index, disk) in disks.enumerated() where !disk.hasFailed {
            attempt("look for logs that were set aside", disk.directory.path) {
                () throws(LogError) in
                let found = try disk.directory.strays()
                strays.withLock { $0[index] = found }
            }
            let folders = placement.withLock { placement in
                placement.disk.filter { $0.value == index && !placement.undecided.contains($0.key) }
                    .keys.sorted()
            }
            var unknown: [PartitionFolder] = []
            for folder in folders {
                attempt("remove a log", "\(disk.directory.path)/\(folder.name)") {
                    () throws(LogError) in
                    let verdict = try verdict(
                        on: folder.name, partition: folder.partition, in: disk.directory)
                    switch verdict {
                    case .keep:
                        break
                    case .delete:
                        logger.info(
                            "deleting a log that nobody needs any more",
                            metadata: ["folder": "\(folder.name)"])
                        _ = try disk.directory.deleteLog(inFolder: folder.name)
                        forget(folder)
                    case .setAside:
                        // Where a replica is to be, its opening finds out that its records are missing.
                        if fates?.isAssigned(folder.topic, folder.partition) != true {
                            unknown.append(folder)
                        }
                    }
                }
            }
            attempt("set logs aside", disk.directory.path) { () throws(LogError) in
                try setAside(unknown, on: disk)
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
            logger.error("can't \(what)", metadata: ["path": "\(path)", "error": "\(error)"])
        }
    }

    // MARK: Several copies

    /// Lets one of several logs of a partition count, and removes the others: see `LogCopyVerdict`.
    private func choose(
        of indices: [Int], _ folder: PartitionFolder, _ isLedElsewhere: (TopicPartition) -> Bool
    ) {
        var found: [(disk: ReplicaDisk, finding: LogCopyVerdict.Found)] = []
        for disk in indices.map({ disks[$0] }) {
            if let finding = look(at: folder, in: disk.directory, isLedElsewhere) {
                found.append((disk, finding))
            }
        }
        let verdicts = LogCopyVerdict.verdicts(on: found.map(\.finding))
        guard !verdicts.contains(.leave) else {
            logger.error(
                "a log is in several directories, and which copy counts can't be read: none is used",
                metadata: ["folder": "\(folder)"])
            return placement.withLock { _ = $0.undecided.insert(folder) }
        }
        for (copy, verdict) in zip(found, verdicts) where verdict == .use {
            moved(folder, to: copy.disk)
        }
        for (copy, verdict) in zip(found, verdicts) where verdict != .use {
            remove(folder, on: copy.disk, isDeleted: verdict == .delete)
        }
    }

    /// What there is in a folder; `nil` for one that a power failure left before it could hold anything.
    func look(
        at folder: PartitionFolder, in directory: LogDirectory,
        _ isLedElsewhere: (TopicPartition) -> Bool
    ) -> LogCopyVerdict.Found? {
        do throws(LogError) {
            guard let identity = try directory.identity(of: folder.name) else {
                return directory.isEmpty(folder.name) ? nil : .unreadable
            }
            let id = TopicPartition(topic: identity.topicID, partition: folder.partition)
            let fate = fate(id.topic, id.partition) { lastEpoch(of: folder.name, in: directory) }
            return .log(
                LogCopyVerdict.Copy(
                    identity: identity, isWanted: fate == .assigned,
                    isTopicDeleted: fate == .deleted, isLedElsewhere: isLedElsewhere(id),
                    hasRecords: directory.hasRecords(folder.name),
                    hadRecords: directory.checkpoint(of: folder.name).highWatermark > 0))
        } catch {
            logger.error(
                "can't tell whose log this is",
                metadata: ["path": "\(directory.path)/\(folder.name)", "error": "\(error)"])
            return .unreadable
        }
    }

    /// Removes a copy of a log that does not count.
    private func remove(_ folder: PartitionFolder, on disk: ReplicaDisk, isDeleted: Bool) {
        do throws(LogError) {
            if isDeleted {
                logger.info(
                    "deleting what a move, or a deleted topic, has left of a log",
                    metadata: ["path": "\(disk.directory.path)/\(folder.name)"])
                _ = try disk.directory.deleteLog(inFolder: folder.name)
            } else {
                try setAside([folder], on: disk)
            }
        } catch {
            logger.error(
                "can't remove another copy of a log",
                metadata: ["path": "\(disk.directory.path)/\(folder.name)", "error": "\(error)"])
            // Without a mark of a clean stop nobody trusts what is there, should it turn up alone.
            disk.directory.health.fail("another copy of \(folder) can't be removed: \(error)")
        }
    }

    // MARK: Logs that were set aside

    /// Sets logs aside, and says how they can be brought back.
    func setAside(_ folders: [PartitionFolder], on disk: ReplicaDisk) throws(LogError) {
        guard !folders.isEmpty, let index = position(of: disk) else { return }
        let new = try disk.directory.setAside(folders)
        for folder in folders where existing(folder) === disk { forget(folder) }
        strays.withLock { $0[index] += new }
        let shown = new.prefix(10).map(\.name).joined(separator: ", ")
        logger.critical(
            """
            logs were set aside, because nothing shows that their topics were deleted, or because they \
            can't be read; `millrace topic restore` lists them and brings them back
            """,
            metadata: [
                "count": "\(new.count)", "directory": "\(disk.directory.path)",
                "folders": "\(new.count > 10 ? shown + " ..." : shown)",
            ])
    }

    /// Gives a partition that has no log here the one that was set aside, if there is one: of several the
    /// one that goes furthest.
    ///
    /// - Returns: the disk it is on.
    func bringBack(_ folder: PartitionFolder, topicID: TopicID) throws(LogError) -> ReplicaDisk? {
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
        try disk.directory.bringBack(stray, as: folder)
        strays.withLock { $0[index].removeAll { $0 == stray } }
        moved(folder, to: disk)
        logger.notice(
            "a log that was set aside is in use again",
            metadata: [
                "path": "\(disk.directory.path)/\(folder.name)", "was": "\(stray.name)",
                "logEndOffset": "\(extent.logEndOffset)",
            ])
        return disk
    }

    /// A log that was set aside belongs to this topic.
    func noteOwner(of stray: StrayLog, _ topicID: TopicID, on disk: ReplicaDisk) {
        guard let index = position(of: disk) else { return }
        strays.withLock { strays in
            for number in strays[index].indices where strays[index][number] == stray {
                strays[index][number].topicID = topicID
            }
        }
    }

    /// Deletes those logs that were set aside and whose topics are known to be deleted by now.
    ///
    /// That a replica was taken away says nothing of them: they may have records that no other log has.
    func removeDeletedStrays() {
        removeStrays { directory, stray throws(LogError) in
            guard let topicID = stray.topicID,
                self.fates.withLock({ $0?.image.topics[topicID] == nil }),
                self.fate(
                    topicID, stray.folder.partition,
                    lastEpoch: { self.lastEpoch(of: stray.name, in: directory) }) == .deleted
            else { return false }
            return try directory.identity(of: stray.name)?.isFromFile == true
        }
    }

    /// Deletes logs for good that were set aside, because an operator wants that.
    ///
    /// - Returns: the names of those that were there.
    package func deleteStrays(named names: Set<String>) -> [String] {
        var deleted: [String] = []
        removeStrays { _, stray in
            guard names.contains(stray.name) else { return false }
            deleted.append(stray.name)
            return true
        }
        return deleted
    }

    /// How many logs are set aside in directories that can be used.
    package var strayCount: Int {
        strays.withLock { all in
            zip(disks, all).reduce(0) { $0 + ($1.0.hasFailed ? 0 : $1.1.count) }
        }
    }

    /// The logs that were set aside on one disk, and how much there is of each; reads them.
    package func describeStrays(
        on disk: ReplicaDisk, where isWanted: (StrayLog) -> Bool
    ) -> [(stray: StrayLog, extent: LogExtent)] {
        guard !disk.hasFailed, let index = position(of: disk) else {
            return []
        }
        return strays.withLock { $0[index] }.filter(isWanted).map { stray in
            // They don't change.
            let known = strayExtents.withLock { $0[stray.name] }
            let extent = known ?? disk.directory.extent(of: stray.name)
            strayExtents.withLock { $0[stray.name] = extent }
            return (stray, extent)
        }
    }

    /// Deletes logs that were set aside.
    private func removeStrays(
        _ isRemoved: (LogDirectory, StrayLog) throws(LogError) -> Bool
    ) {
        for (index, disk) in disks.enumerated() where !disk.hasFailed {
            for stray in strays.withLock({ $0[index] }) {
                attempt("delete a log that was set aside", "\(disk.directory.path)/\(stray.name)") {
                    () throws(LogError) in
                    guard try isRemoved(disk.directory, stray) else { return }
                    logger.info(
                        "deleting a log that was set aside",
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
    /// Whether `other` is the log to go on with: of a later epoch, or longer in the same.
    fileprivate func isExceeded(by other: LogExtent) -> Bool {
        (lastEpoch, logEndOffset) < (other.lastEpoch, other.logEndOffset)
    }
}
