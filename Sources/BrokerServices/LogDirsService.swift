package import Essentials
import NIOCore
package import NodeCore
package import Replicas
package import Storage

/// Describes this broker's log directories, moves logs between them, and restores or deletes strays.
package struct LogDirsService: Sendable {
    /// A request to move a log to another log directory of this broker.
    package struct Move: Sendable {
        package var partition: PartitionName
        package var directory: String

        package init(partition: PartitionName, directory: String) {
            self.partition = partition
            self.directory = directory
        }
    }

    package let local: NodeID
    package let metadata: BrokerMetadata
    package let replicas: ReplicaManager
    package var authorizer = Authorizer()

    package init(
        local: NodeID, metadata: BrokerMetadata, replicas: ReplicaManager,
        authorizer: Authorizer = Authorizer()
    ) {
        self.local = local
        self.metadata = metadata
        self.replicas = replicas
        self.authorizer = authorizer
    }

    /// Returns whether the caller may perform the operation, and fails the call if not.
    private func authorize<Response>(_ call: ServiceCall<Response>, to operation: AdminOperation)
        -> Bool
    {
        do throws(Failure) {
            try authorizer.require(operation, of: call.caller)
            return true
        } catch {
            call.fail(error)
            return false
        }
    }

    // MARK: Moving

    /// Starts moving logs, and returns the error of each move, if any; a `bytesPerSecond` of 0 means no limit.
    package func start(_ moves: [Move], bytesPerSecond: Int, for caller: Caller) throws(Failure)
        -> [Failure?]
    {
        try authorizer.require(.alterCluster, of: caller)
        return moves.map { move in
            do throws(Failure) {
                try start(move, bytesPerSecond: bytesPerSecond)
                return nil
            } catch {
                return error
            }
        }
    }

    private func start(_ move: Move, bytesPerSecond: Int) throws(Failure) {
        let (topic, partition) = (move.partition.topic, move.partition.partition)
        guard let replica = replicas.replica(topic: topic, partition: partition) else {
            throw Failure(
                .unknownTopicOrPartition, "broker \(local) has no replica of \(move.partition)")
        }
        let disks = replicas.disks.disks
        guard let disk = disks.first(where: { $0.directory.path == move.directory }) else {
            throw Failure(
                .logDirNotFound,
                "\(move.directory) is not a usable log directory of broker \(local), which has "
                    + disks.map(\.directory.path).joined(separator: ", "))
        }
        guard !disk.hasFailed else {
            throw Failure(.kafkaStorageError, "\(move.directory) has failed on broker \(local)")
        }
        // The replica's current directory is always accepted: naming it cancels a move.
        guard !disk.isFull || disk.directory.hasFolder(replica.folder.name) else {
            throw Failure(
                .kafkaStorageError,
                "\(move.directory) is full on broker \(local); free some space there first")
        }
        replicas.move(replica, to: disk, rate: bytesPerSecond)
    }

    // MARK: Strays

    /// Replaces the partition's current log with a stray.
    package func useStray(named name: String, _ call: ServiceCall<Void>) {
        guard authorize(call, to: .alterCluster) else { return }
        replicas.useStray(named: name).whenComplete { result in
            call.complete(
                result.mapError { $0 as? Failure ?? Failure(.unknownServerError, "\($0)") })
        }
    }

    /// Deletes strays, and responds with the names of those that existed.
    package func deleteStrays(named names: Set<String>, _ call: ServiceCall<[String]>) {
        guard authorize(call, to: .alterCluster) else { return }
        let image = metadata.current
        for name in names.sorted() {
            // C19: no stray of a leaderless partition is deleted, since it may be the only copy.
            guard let stray = replicas.disks.stray(named: name)?.stray, image.mayNeed(stray) else {
                continue
            }
            return call.fail(
                Failure(
                    .invalidRequest,
                    "\(stray.folder) has no leader, and \(name) on broker \(local) may be the only copy of "
                        + "its records; restore the partition first (see `millrace topic restore`), or "
                        + "delete the topic"))
        }
        // Deleting blocks on the disk, so it runs on a storage thread.
        replicas.onStorageThread { [disks = replicas.disks] in
            call.succeed(disks.deleteStrays(named: names))
        }
    }

    // MARK: Describing

    /// Describes the logs of `topics`, or all logs if it is empty.
    package func describe(topics: Set<String>, _ call: ServiceCall<LogDirsDescription>) {
        guard authorize(call, to: .describeCluster) else { return }
        let status = replicas.cleaner.status
        let selected = replicas.allReplicas.filter { topics.isEmpty || topics.contains($0.topic) }
        let logs = replicas.shards.map { shard in
            let own = selected.filter { $0.shard === shard }
            return shard.eventLoop.submit { own.compactMap { $0.describeLog(status) } }
        }
        EventLoopFuture.whenAllSucceed(logs, on: call.eventLoop).whenComplete { result in
            switch result {
            case .success(let perShard):
                let logs = perShard.flatMap { $0 } + futureLogs(of: topics)
                // Describing strays reads the disks, so it runs on a storage thread.
                replicas.onStorageThread { call.succeed(describe(logs, topics, status)) }
            case .failure(let error):
                call.fail(Failure(.unknownServerError, "\(error)"))
            }
        }
    }

    /// The copies of moves in progress.
    private func futureLogs(of topics: Set<String>) -> [LogDescription] {
        replicas.moves.all.compactMap { move in
            guard topics.isEmpty || topics.contains(move.replica.topic) else { return nil }
            return LogDescription(
                partition: PartitionName(
                    topic: move.replica.topic, partition: move.replica.id.partition),
                directory: move.target.directory.path,
                content: .copy(
                    copied: move.progress.copied, total: move.progress.total,
                    failure: move.failure))
        }
    }

    private func describe(
        _ logs: [LogDescription], _ topics: Set<String>, _ status: CleanerStatus
    ) -> LogDirsDescription {
        var directories = replicas.disks.disks.map { disk in
            let path = disk.directory.path
            return LogDirsDescription.Directory(
                path: path, isUsable: !disk.hasFailed,
                space: disk.hasFailed ? nil : try? disk.directory.fileSystem.space(at: path),
                problem: disk.directory.health.failure.map { "\($0)" }
                    ?? (disk.isFull ? "the disk is full; free some space to resume writes" : nil),
                logs: logs.filter { $0.directory == path }
                    .sorted {
                        ($0.partition.topic, $0.partition.partition)
                            < ($1.partition.topic, $1.partition.partition)
                    },
                strays: replicas.disks.describeStrays(on: disk) { stray in
                    topics.isEmpty || topics.contains(stray.folder.topic)
                })
        }
        directories += replicas.disks.unusable.map {
            LogDirsDescription.Directory(path: $0.path, isUsable: false, problem: $0.reason)
        }
        let named = Set(status.running.keys).union(status.last.map { [$0.partition] } ?? [])
        return LogDirsDescription(
            broker: local, directories: directories, cleaner: status,
            isCleanerEnabled: replicas.options.cleaner.isEnabled,
            cleanedTopics: named.reduce(into: [:]) { $0[$1] = replicas.replica($1)?.topic })
    }
}

/// The log directories of one broker and their contents.
package struct LogDirsDescription: Sendable {
    package struct Directory: Sendable {
        package var path: String
        package var isUsable: Bool
        package var space: FileSystemSpace?
        /// Why the directory is unusable or not writable.
        package var problem: String?
        /// Sorted by partition.
        package var logs: [LogDescription] = []
        package var strays: [(stray: StrayLog, extent: LogExtent)] = []
    }

    package var broker: NodeID
    package var directories: [Directory]
    package var cleaner: CleanerStatus
    package var isCleanerEnabled: Bool
    /// The topic names of the partitions in `cleaner` that this broker still hosts.
    package var cleanedTopics: [TopicPartition: String]
}

package struct LogDescription: Sendable {
    package enum Content: Sendable {
        /// The partition's current log.
        case log(Log)
        /// The copy that will replace a log in another directory (Kafka's future log).
        case copy(copied: Int, total: Int, failure: String?)
    }

    package struct Log: Sendable {
        package var id: TopicPartition
        package var byteCount: Int
        package var segmentCount: Int
        package var logStartOffset: Offset
        package var logEndOffset: Offset
        package var highWatermark: Offset
        package var latestEpoch: LeaderEpoch
        /// The metadata is older than the log, so it cannot decide the log's disposition.
        package var isAheadOfMetadata: Bool
        /// `nil` if the topic is not compacted.
        package var compaction: Compaction?
    }

    package struct Compaction: Sendable {
        package var firstDirtyOffset: Offset
        /// The backlog at the cleaner's last scan.
        package var backlog: CompactionBacklog?
        /// The progress of a running compaction, from 0 to 1.
        package var progress: Double?
    }

    package var partition: PartitionName
    var directory: String
    package var content: Content
}

extension Replica {
    /// Describes the log, or returns `nil` if it is not open; on the replica's event loop.
    fileprivate func describeLog(_ status: CleanerStatus) -> LogDescription? {
        guard let opened else { return nil }
        let log = opened.log
        return LogDescription(
            partition: PartitionName(topic: topic, partition: id.partition),
            directory: opened.disk.directory.path,
            content: .log(
                LogDescription.Log(
                    id: id, byteCount: log.byteCount, segmentCount: log.segmentCount,
                    logStartOffset: log.logStartOffset, logEndOffset: log.logEndOffset,
                    highWatermark: highWatermark, latestEpoch: log.latestEpoch,
                    isAheadOfMetadata: isAheadOfMetadata,
                    compaction: settings.compaction.map { _ in
                        LogDescription.Compaction(
                            firstDirtyOffset: log.firstDirtyOffset, backlog: status.backlogs[id],
                            progress: status.running[id])
                    })))
    }
}
