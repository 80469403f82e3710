import Configuration
import Controller
import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// Logs that open, are deleted, checkpointed and closed, all on storage threads.
extension ReplicaManager {
    package func onPool(_ body: @escaping @Sendable () -> Void) {
        environment.onPool(body)
    }

    // MARK: Opening

    /// Has the log of a replica opened, or made, on a storage thread.
    func open(_ replica: Replica) {
        open([replica], isUrgent: true)
    }

    /// Has the logs of replicas opened, or made, on storage threads.
    ///
    /// - Parameter isUrgent: whether somebody may be waiting for them; the others come after all that are.
    func open(
        _ replicas: [Replica], isUrgent: Bool,
        recovery: RecoveryOptions = RecoveryOptions(failsIfUnreadable: true)
    ) {
        let epoch = brokerEpoch
        var waiting: [LogOpening] = []
        for replica in replicas {
            guard openings.begin() else { break }
            folders[replica.folder] = replica.id
            let absence = LogAbsence(
                wasAssignedBefore: assignedBefore.contains(replica.id),
                hasUnusableDirectories: !disks.unusable.isEmpty,
                hasLostDirectories: hasLostDirectories, mayMetadataBeOlder: mayMetadataBeOlder)
            waiting.append(
                LogOpening(
                    replica: replica, absence: absence, brokerEpoch: epoch,
                    isAwaited: awaitedOpenings.contains(replica.id), recovery: recovery))
        }
        let threads = waitingOpenings.add(
            waiting, isUrgent: isUrgent, maxThreads: pools.storage.threadCount)
        for _ in 0..<threads { onPool { [self] in openSome() } }
    }

    /// Opens some of the logs that wait, and then lets others have this thread before it goes on.
    private func openSome() {
        for _ in 0..<OpeningQueue.turn {
            guard let next = waitingOpenings.next() else { return }
            open(next)
        }
        onPool { [self] in openSome() }
    }

    private func open(_ opening: LogOpening) {
        let replica = opening.replica
        let folder = replica.folder
        var config = LogConfig()
        replica.initialSettings.apply(to: &config)
        let result: Result<(Opening, Offset), LogError>
        var checkedBytes = 0
        do throws(LogError) {
            // The broker stops, and would only close the log again.
            guard !openings.isStopping else { throw .closed }
            let (log, disk, report) = try disks.openLog(
                folder, topicID: replica.id.topic, brokerEpoch: opening.brokerEpoch, config: config,
                mayCreate: opening.absence != .offline, recovery: opening.recovery)
            // Without a report the log has just been made.
            if report == nil, opening.absence == .lost { reportLost(replica) }
            note(report, of: folder)
            checkedBytes = report?.checkedBytes ?? 0
            let opened = OpenedLog(log: log, disk: disk)
            let highWatermark = disk.directory.checkpoint(of: folder.name).highWatermark
            if case .damaged(let offset, let error)? = report?.outcome {
                logger.error(
                    "a log is damaged",
                    metadata: [
                        "partition": "\(folder)", "offset": "\(offset)", "error": "\(error)",
                    ])
                let damaged = DamagedLog(
                    opened: opened, offset: offset, endsThere: report?.lacksOnlyItsEnd ?? false,
                    readError: report?.readError)
                result = .success((.damaged(damaged), highWatermark))
            } else if let known = opening.recovery.abandoned, log.logEndOffset < known.requiredEnd {
                logger.error(
                    "records that may be committed were lost when the log directory failed",
                    metadata: [
                        "partition": "\(folder)", "from": "\(log.logEndOffset)",
                        "to": "\(known.requiredEnd)",
                    ])
                let damaged = DamagedLog(
                    opened: opened, offset: log.logEndOffset, endsThere: true,
                    lacksOnlyUnsynced: log.logEndOffset >= known.durableEnd)
                result = .success((.damaged(damaged), highWatermark))
            } else {
                result = .success((.sound(opened), highWatermark))
            }
        } catch {
            if opening.absence == .lost, !disks.hasFolder(folder) { reportLost(replica) }
            result = .failure(error)
        }
        recoveryProgress.opened(checkedBytes: checkedBytes)
        replica.eventLoop.execute { [self] in
            opened(replica, result)
            // Last, because the broker must not count as ready before the replica has reported what it has to.
            if opening.isAwaited { awaitedOpeningEnded(replica.id) }
        }
    }

    /// Before this broker serves: a replica that starts anew must not lead while others may have its records.
    private func reportLost(_ replica: Replica) {
        logger.error(
            """
            the log that a replica had is in none of the log directories; it is fetched anew from another replica. \
            If there is none, the partition has no leader before `millrace topic restore` finds its records, or an \
            unclean election is allowed for its topic (unclean.leader.election.enable=true)
            """, metadata: ["partition": "\(replica.name)"])
        environment.reports.report(replica.id, .online, isLost: true)
    }

    private func note(_ report: RecoveryReport?, of folder: PartitionFolder) {
        switch report?.outcome {
        case .recovered(let truncatedBytes)? where truncatedBytes > 0:
            logger.warning(
                "cut off a torn tail",
                metadata: ["partition": "\(folder)", "bytes": "\(truncatedBytes)"])
        case .recovered?, .trusted?, .damaged?, nil:
            break
        }
    }

    /// What a storage thread brings back to its replica.
    enum Opening: Sendable {
        case sound(OpenedLog)
        case damaged(DamagedLog)

        var opened: OpenedLog {
            switch self {
            case .sound(let opened): opened
            case .damaged(let damaged): damaged.opened
            }
        }
    }

    /// Gives a replica its log, unless it is gone meanwhile; ends what was begun with `openings`.
    func opened(_ replica: Replica, _ result: Result<(Opening, Offset), LogError>) {
        switch result {
        case .success((let opening, let highWatermark)):
            let opened = opening.opened
            switch replica.phase {
            case .closed(isRemoved: true):
                remove(opened, of: replica)
            case .closed(isRemoved: false):
                // The broker stops, and closes this log in order like any other.
                onPool { [self] in
                    attempt("close a log in order", opened.log.folder) { () throws(LogError) in
                        try opened.disk.directory.closeLog(opened.log)
                    }
                    openings.end()
                }
            case .opening, .open, .paused, .offline:
                environment.unreadableLogs.set(nil, for: replica.name)
                switch opening {
                case .sound:
                    replica.handle(.opened(opened, highWatermark: highWatermark))
                case .damaged(let damaged):
                    replica.handle(.openedDamaged(damaged, highWatermark: highWatermark))
                }
                openings.end()
            }
        case .failure(let error):
            switch replica.phase {
            case .closed(isRemoved: true):
                removeUnopened(replica)
            case .closed(isRemoved: false):
                openings.end()
            case .opening, .open, .paused, .offline:
                if !openings.isStopping {
                    replica.handle(.openingFailed(error))
                    environment.unreadableLogs.set(
                        error.isUnreadable ? error : nil, for: replica.name)
                    if Self.mayPass(error) { replica.reopener.reopenLater() }
                }
                openings.end()
            }
        }
    }

    /// Whether a log that could not be opened because of `error` may open later without an operator.
    private static func mayPass(_ error: LogError) -> Bool {
        switch StorageVerdict(error, during: .open) {
        case .tryAgain, .noRoom, .unreadable, .directoryOffline:
            return true
        case .refused, .replicaDamaged, .replicaOffline, .brokerStops:
            // Its directory has failed, and may be reopened.
            if case .offline = error { return true }
            return false
        }
    }

    /// How long to wait before something is tried again that failed so often: seconds, and more each time.
    static func pause(after failures: Int) -> TimeAmount {
        TimeAmount(Backoff(initial: .seconds(1), limit: .seconds(10)).pause(after: failures))
    }

    // MARK: Removing

    /// Deletes the log of a removed replica, or sets it aside; ends what the caller has begun with
    /// `openings`.
    func remove(_ opened: OpenedLog, of replica: Replica) {
        let removed = RemovedLog(
            log: opened.log, folder: replica.folder, topicID: replica.id.topic)
        if opened.disk.removals.add(removed) { removeLogs(on: opened.disk) }
    }

    /// On threads of the disk's own, so that logs are opened meanwhile.
    private func removeLogs(on disk: ReplicaDisk) {
        disk.threads.run { [self, disks] in
            let logs = disk.removals.take()
            guard !logs.isEmpty else { return }
            let leftovers = disks.remove(logs, on: disk)
            controlLoop.execute { for log in logs { self.folderIsFree(log.folder) } }
            disks.removeFiles(of: leftovers, on: disk)
            // Before these count as removed, or a stop would not wait for the next ones.
            removeLogs(on: disk)
            for _ in logs { openings.end() }
        }
    }

    /// Deletes the log of a removed replica that could not be opened, or sets it aside; ends what the caller has
    /// begun with `openings`.
    func removeUnopened(_ replica: Replica) {
        let folder = replica.folder
        onPool { [self] in
            attempt("remove a log", folder.name) { () throws(LogError) in
                try disks.removeUnopened(folder, topicID: replica.id.topic)
            }
            openings.end()
            controlLoop.execute { self.folderIsFree(folder) }
        }
    }

    private func folderIsFree(_ folder: PartitionFolder) {
        folders[folder] = nil
        guard let waiting = waitingForFolder.removeValue(forKey: folder) else { return }
        open(waiting)
    }

    // MARK: Checkpoints

    func startCheckpoints() {
        let interval = TimeAmount.nanoseconds(options.checkpointInterval.nanoseconds)
        controlLoop.execute { [self] in
            checkpointTimer = controlLoop.scheduleRepeatedTask(
                initialDelay: interval, delay: interval
            ) { [unowned self] _ in
                for shard in shards {
                    shard.eventLoop.execute { [self] in
                        checkpoint(shard)
                        shard.detectStalls(transactionTimeout: options.node.transactionMaxTimeout)
                    }
                }
            }
        }
    }

    /// Notes the high watermarks and recovery points of one loop's replicas.
    private func checkpoint(_ shard: ReplicaShard) {
        let checkpoints = shard.takeCheckpoints()
        guard !checkpoints.isEmpty else { return }
        for (disk, logs) in checkpoints {
            disk.threads.run { [self] in
                attempt("write checkpoints", disk.directory.path) { () throws(LogError) in
                    do throws(LogError) {
                        try disk.directory.checkpoint(logs)
                    } catch {
                        // A full disk is logged when it becomes full.
                        guard disk.judge(error, during: .note) == .noRoom else { throw error }
                    }
                }
            }
        }
    }

    // MARK: Retention

    func startRetention() {
        let interval = TimeAmount.nanoseconds(options.node.retentionCheckInterval.nanoseconds)
        controlLoop.execute { [self] in
            retentionTimer = controlLoop.scheduleRepeatedTask(
                initialDelay: interval, delay: interval
            ) { [unowned self] _ in
                // Records carry the time of the wall clock.
                let wallClock = environment.wallClock()
                for shard in shards {
                    shard.eventLoop.execute { shard.retain(wallClock: wallClock) }
                }
            }
        }
    }

    // MARK: The end

    /// Ends all service, makes every log durable and leaves the mark of a clean stop.
    package func stop() async {
        let isFirst = await withCheckedContinuation { continuation in
            controlLoop.execute { [self] in
                defer { isStopping = true }
                checkpointTimer?.cancel()
                retentionTimer?.cancel()
                roomTimer?.cancel()
                copySpeedTimer?.cancel()
                continuation.resume(returning: !isStopping)
            }
        }
        guard isFirst else { return }
        openings.stop()
        moves.stop()
        environment.fetchers.close()
        await cleaner.stop()
        scrubber.stop()
        // Both use the logs and their event loops, so they must finish before the logs are closed.
        await pools.cleaner.shutdown()
        await pools.scrubber.shutdown()
        await withCheckedContinuation { continuation in
            controlLoop.execute { [self] in
                environment.reports.close()
                continuation.resume()
            }
        }
        var logs: [(opened: OpenedLog, highWatermark: Offset)] = []
        for shard in shards {
            logs += await withCheckedContinuation { continuation in
                shard.eventLoop.execute { continuation.resume(returning: shard.closeAll()) }
            }
        }
        await close(logs)
        // Logs that are still being opened or deleted are closed before their directories are.
        await openings.ended()
        await pools.moves.shutdown()
        for disk in disks.disks { await disk.threads.shutdown() }
        await pools.storage.runAndWait { [self] in
            disks.close(clean: true, brokerEpoch: brokerEpoch)
        }
        for disk in disks.disks { await disk.reads.stop() }
        await pools.records.stop()
        await pools.storage.shutdown()
    }

    private func close(_ all: [(opened: OpenedLog, highWatermark: Offset)]) async {
        // A failed directory is left as it is; the next start looks through its logs.
        let logs = all.filter { !$0.opened.disk.hasFailed }
        await flush(logs.map(\.opened))
        // Only now may high watermarks be noted in full: all below them is durable.
        await pools.storage.runAndWait { [self] in
            for disk in disks.disks where !disk.hasFailed {
                var checkpoints: [String: LogCheckpoint] = [:]
                for (opened, highWatermark) in logs where opened.disk === disk {
                    checkpoints[opened.log.folder] =
                        opened.log.checkpoint(highWatermark: highWatermark)
                }
                attempt("write checkpoints", disk.directory.path) { () throws(LogError) in
                    try disk.directory.checkpoint(checkpoints)
                }
            }
        }
        await onPool(each: logs.map(\.opened)) { [self] opened in
            attempt("close a log in order", opened.log.folder) { () throws(LogError) in
                try opened.disk.directory.closeLog(opened.log)
            }
        }
    }

    /// Makes all the logs durable, together where that is cheaper.
    private func flush(_ logs: [OpenedLog]) async {
        await withTaskGroup(of: Void.self) { group in
            for opened in logs {
                let ticket = opened.log.prepareFlush(withEpochs: true)
                guard !ticket.isEmpty else { continue }
                group.addTask { [self] in
                    let result = await withCheckedContinuation { continuation in
                        opened.disk.flusher.submit(ticket) { continuation.resume(returning: $0) }
                    }
                    attempt("flush a log", opened.log.folder) { () throws(LogError) in
                        try result.get()
                        opened.log.completeFlush(ticket)
                    }
                }
            }
        }
    }

    /// Calls `body` for each of the logs, on all storage threads, and returns when that is done.
    private func onPool(
        each logs: [OpenedLog], _ body: @escaping @Sendable (OpenedLog) -> Void
    ) async {
        let count = pools.storage.threadCount
        await withTaskGroup(of: Void.self) { group in
            for part in 0..<count {
                group.addTask { [pools] in
                    await pools.storage.runAndWait {
                        for index in stride(from: part, to: logs.count, by: count) {
                            body(logs[index])
                        }
                    }
                }
            }
        }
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
}
