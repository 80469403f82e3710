import Configuration
import Controller
import Essentials
import Logging
import NIOCore
import Replication
import Storage

/// Opening, deleting, checkpointing and closing logs on storage threads.
extension ReplicaManager {
    package func onStorageThread(_ body: @escaping @Sendable () -> Void) {
        environment.onStorageThread(body)
    }

    // MARK: Opening

    func open(_ replica: Replica) {
        open([replica], isUrgent: true)
    }

    /// Opens or creates the logs of replicas on storage threads, urgent ones first.
    func open(
        _ replicas: [Replica], isUrgent: Bool,
        recovery: RecoveryOptions = RecoveryOptions(failsIfUnreadable: true)
    ) {
        let epoch = brokerEpoch
        var waiting: [LogOpenRequest] = []
        for replica in replicas {
            guard pendingOperations.begin() else { break }
            folders[replica.folder] = replica.id
            let absence = LogAbsence(
                wasAssignedBefore: assignedAtRegistration.contains(replica.id),
                hasUnusableDirectories: !disks.unusable.isEmpty,
                hasLostDirectories: hasLostDirectories, mayMetadataBeOlder: mayMetadataBeOlder)
            waiting.append(
                LogOpenRequest(
                    replica: replica, absence: absence, brokerEpoch: epoch,
                    isRequiredAtStartup: pendingRequiredLogs.contains(replica.id),
                    recovery: recovery))
        }
        let threads = openQueue.add(
            waiting, isUrgent: isUrgent, maxThreads: pools.storage.threadCount)
        for _ in 0..<threads { onStorageThread { [self] in openBatch() } }
    }

    /// Opens a batch of queued logs, and then yields the thread to other work.
    private func openBatch() {
        for _ in 0..<LogOpenQueue.batchSize {
            guard let next = openQueue.next() else { return }
            open(next)
        }
        onStorageThread { [self] in openBatch() }
    }

    private func open(_ opening: LogOpenRequest) {
        let replica = opening.replica
        let folder = replica.folder
        var config = LogConfig()
        replica.initialSettings.apply(to: &config)
        let result: Result<(OpenResult, Offset), LogError>
        var checkedBytes = 0
        do throws(LogError) {
            // The broker is stopping, and would only close the log again.
            guard !pendingOperations.isStopping else { throw .closed }
            let (log, disk, report) = try disks.openLog(
                folder, topicID: replica.id.topic, brokerEpoch: opening.brokerEpoch, config: config,
                mayCreate: opening.absence != .offline, recovery: opening.recovery)
            // A newly created log has no recovery report.
            if report == nil, opening.absence == .lost { reportLost(replica) }
            logRecovery(report, of: folder)
            checkedBytes = report?.checkedBytes ?? 0
            let opened = OpenedLog(log: log, disk: disk)
            let highWatermark = disk.directory.checkpoint(of: folder.name).highWatermark
            if case .corrupt(let offset, let error)? = report?.outcome {
                logger.error(
                    "a log is corrupt",
                    metadata: [
                        "partition": "\(folder)", "offset": "\(offset)", "error": "\(error)",
                    ])
                let corrupt = CorruptLog(
                    opened: opened, offset: offset,
                    isOnlyTailMissing: report?.isOnlyTailMissing ?? false,
                    readError: report?.readError)
                result = .success((.corrupt(corrupt), highWatermark))
            } else if let abandoned = opening.recovery.abandoned,
                log.logEndOffset < abandoned.requiredEnd
            {
                logger.error(
                    "records that may be committed were lost when the log directory failed",
                    metadata: [
                        "partition": "\(folder)", "from": "\(log.logEndOffset)",
                        "to": "\(abandoned.requiredEnd)",
                    ])
                let corrupt = CorruptLog(
                    opened: opened, offset: log.logEndOffset, isOnlyTailMissing: true,
                    lacksOnlyUnsynced: log.logEndOffset >= abandoned.durableEnd)
                result = .success((.corrupt(corrupt), highWatermark))
            } else {
                result = .success((.healthy(opened), highWatermark))
            }
        } catch {
            if opening.absence == .lost, !disks.hasFolder(folder) { reportLost(replica) }
            result = .failure(error)
        }
        recoveryProgress.opened(checkedBytes: checkedBytes)
        replica.eventLoop.execute { [self] in
            returnLog(replica, result)
            // Last, so that the broker does not count as ready before the replica has queued its reports.
            if opening.isRequiredAtStartup { requiredLogOpenCompleted(replica.id) }
        }
    }

    /// C5: reports a lost log before the broker serves, so that the empty replica is never trusted to lead.
    private func reportLost(_ replica: Replica) {
        logger.error(
            """
            a replica's log is missing from all log directories, and will be refetched from another replica. \
            If no replica has it, the partition has no leader until `millrace topic restore` finds its records, or an \
            unclean election is allowed for its topic (unclean.leader.election.enable=true)
            """, metadata: ["partition": "\(replica.name)"])
        environment.reporter.report(replica.id, .online, isLost: true)
    }

    private func logRecovery(_ report: RecoveryReport?, of folder: PartitionFolder) {
        switch report?.outcome {
        case .recovered(let truncatedBytes)? where truncatedBytes > 0:
            logger.warning(
                "truncated an incomplete write at the end of a log",
                metadata: ["partition": "\(folder)", "bytes": "\(truncatedBytes)"])
        case .recovered?, .trusted?, .corrupt?, nil:
            break
        }
    }

    /// The result of opening or verifying a log.
    enum OpenResult: Sendable {
        case healthy(OpenedLog)
        case corrupt(CorruptLog)

        var opened: OpenedLog {
            switch self {
            case .healthy(let opened): opened
            case .corrupt(let corrupt): corrupt.opened
            }
        }
    }

    /// Passes a log to its replica, unless that has closed meanwhile, and ends the pending operation.
    func returnLog(_ replica: Replica, _ result: Result<(OpenResult, Offset), LogError>) {
        switch result {
        case .success((let opening, let highWatermark)):
            let opened = opening.opened
            switch replica.phase {
            case .closed(isRemoved: true):
                remove(opened, of: replica)
            case .closed(isRemoved: false):
                // The broker is stopping, so the log is closed cleanly like any other.
                onStorageThread { [self] in
                    attempt("close a log cleanly", opened.log.folder) { () throws(LogError) in
                        try opened.disk.directory.closeLog(opened.log)
                    }
                    pendingOperations.end()
                }
            case .opening, .open, .paused, .offline:
                environment.unreadableLogs.set(nil, for: replica.name)
                switch opening {
                case .healthy:
                    replica.handle(.opened(opened, highWatermark: highWatermark))
                case .corrupt(let corrupt):
                    replica.handle(.openedCorrupt(corrupt, highWatermark: highWatermark))
                }
                pendingOperations.end()
            }
        case .failure(let error):
            switch replica.phase {
            case .closed(isRemoved: true):
                removeUnopened(replica)
            case .closed(isRemoved: false):
                pendingOperations.end()
            case .opening, .open, .paused, .offline:
                if !pendingOperations.isStopping {
                    replica.handle(.openingFailed(error))
                    environment.unreadableLogs.set(
                        error.isUnreadable ? error : nil, for: replica.name)
                    if Self.isRetriable(error) { replica.reopener.reopenLater() }
                }
                pendingOperations.end()
            }
        }
    }

    /// Returns whether a log that failed to open with `error` may open later without an operator.
    private static func isRetriable(_ error: LogError) -> Bool {
        switch StorageErrorDecision(error, during: .open) {
        case .retry, .diskFull, .unreadable, .directoryOffline:
            return true
        case .rejected, .replicaCorrupt, .replicaOffline, .brokerStops:
            // Its directory has failed, and may be reopened.
            if case .offline = error { return true }
            return false
        }
    }

    /// Returns the retry backoff after this many failures.
    static func backoff(after failures: Int) -> TimeAmount {
        TimeAmount(Backoff(initial: .seconds(1), limit: .seconds(10)).delay(after: failures))
    }

    // MARK: Removing

    /// Deletes or quarantines the log of a removed replica, and ends the caller's pending operation.
    func remove(_ opened: OpenedLog, of replica: Replica) {
        let removed = RemovedLog(
            log: opened.log, folder: replica.folder, topicID: replica.id.topic)
        if opened.disk.removals.add(removed) { removeLogs(on: opened.disk) }
    }

    /// Removes logs on the disk's own threads, so that the storage threads can open logs meanwhile.
    private func removeLogs(on disk: ReplicaDisk) {
        disk.threads.run { [self, disks] in
            let logs = disk.removals.take()
            guard !logs.isEmpty else { return }
            let leftovers = disks.remove(logs, on: disk)
            controlLoop.execute { for log in logs { self.releaseFolder(log.folder) } }
            disks.removeFiles(of: leftovers, on: disk)
            // Before these operations end, or a shutdown would not wait for the next batch.
            removeLogs(on: disk)
            for _ in logs { pendingOperations.end() }
        }
    }

    /// Like `remove`, for a log that failed to open.
    func removeUnopened(_ replica: Replica) {
        let folder = replica.folder
        onStorageThread { [self] in
            attempt("remove a log", folder.name) { () throws(LogError) in
                try disks.removeUnopened(folder, topicID: replica.id.topic)
            }
            pendingOperations.end()
            controlLoop.execute { self.releaseFolder(folder) }
        }
    }

    private func releaseFolder(_ folder: PartitionFolder) {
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

    /// Checkpoints the high watermarks and recovery points of one shard's replicas.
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
                        guard disk.handleError(error, during: .checkpoint) == .diskFull else {
                            throw error
                        }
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
                // Record timestamps are wall-clock times.
                let wallClock = environment.wallClock()
                for shard in shards {
                    shard.eventLoop.execute { shard.enforceRetention(wallClock: wallClock) }
                }
            }
        }
    }

    // MARK: Shutdown

    /// Stops all replicas, syncs every log, and writes the clean-shutdown markers last (S5).
    package func stop() async {
        let isFirst = await withCheckedContinuation { continuation in
            controlLoop.execute { [self] in
                defer { isStopping = true }
                checkpointTimer?.cancel()
                retentionTimer?.cancel()
                freeSpaceTimer?.cancel()
                throttleTimer?.cancel()
                continuation.resume(returning: !isStopping)
            }
        }
        guard isFirst else { return }
        pendingOperations.stop()
        moves.stop()
        environment.fetchers.close()
        await cleaner.stop()
        scrubber.stop()
        // Both use the logs and their event loops, so they must finish before the logs are closed.
        await pools.cleaner.shutdown()
        await pools.scrubber.shutdown()
        await withCheckedContinuation { continuation in
            controlLoop.execute { [self] in
                environment.reporter.close()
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
        await pendingOperations.waitUntilIdle()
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
        // A failed directory is left untouched; the next start recovers its logs.
        let logs = all.filter { !$0.opened.disk.hasFailed }
        await flush(logs.map(\.opened))
        // The full high watermarks may be checkpointed only now that all records below them are durable.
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
        await onStorageThreads(each: logs.map(\.opened)) { [self] opened in
            attempt("close a log cleanly", opened.log.folder) { () throws(LogError) in
                try opened.disk.directory.closeLog(opened.log)
            }
        }
    }

    /// Syncs all the logs, with group commit where possible.
    private func flush(_ logs: [OpenedLog]) async {
        await withTaskGroup(of: Void.self) { group in
            for opened in logs {
                let ticket = opened.log.prepareFlush(withEpochs: true)
                guard !ticket.isEmpty else { continue }
                group.addTask { [self] in
                    let result = await withCheckedContinuation { continuation in
                        let resume: LogFlusher.Completion = { continuation.resume(returning: $0) }
                        opened.disk.submit([(ticket, resume)])
                    }
                    attempt("flush a log", opened.log.folder) { () throws(LogError) in
                        try result.get()
                        opened.log.completeFlush(ticket)
                    }
                }
            }
        }
    }

    /// Calls `body` for each log, spread over all storage threads, and waits for completion.
    private func onStorageThreads(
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
            logger.error("failed to \(what)", metadata: ["path": "\(path)", "error": "\(error)"])
        }
    }
}
