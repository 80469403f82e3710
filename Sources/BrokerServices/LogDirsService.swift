package import Essentials
import NIOCore
package import NodeCore
package import Replicas
package import Storage

/// What the logs of this broker take on its disks; moves them between disks, and brings back or deletes what
/// was set aside.
package struct LogDirsService: Sendable {
    /// A log that is to be on another of this broker's disks.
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

    package init(local: NodeID, metadata: BrokerMetadata, replicas: ReplicaManager, authorizer: Authorizer = Authorizer()) {
        self.local = local
        self.metadata = metadata
        self.replicas = replicas
        self.authorizer = authorizer
    }

    /// Fails the call if its caller may not perform the operation, and returns whether it may.
    private func admit<Answer>(_ call: ServiceCall<Answer>, to operation: AdminOperation) -> Bool {
        do throws(Failure) {
            try authorizer.require(operation, of: call.caller)
            return true
        } catch {
            call.fail(error)
            return false
        }
    }

    // MARK: Moving

    /// Begins to copy logs to other log directories, and returns for each move why it was refused.
    ///
    /// - Parameter bytesPerSecond: how fast at most; 0 for no limit.
    package func begin(_ moves: [Move], bytesPerSecond: Int, for caller: Caller) throws(Failure)
        -> [Failure?]
    {
        try authorizer.require(.alterCluster, of: caller)
        return moves.map { move in
            do throws(Failure) {
                try begin(move, bytesPerSecond: bytesPerSecond)
                return nil
            } catch {
                return error
            }
        }
    }

    private func begin(_ move: Move, bytesPerSecond: Int) throws(Failure) {
        let (topic, partition) = (move.partition.topic, move.partition.partition)
        guard let replica = replicas.replica(topic: topic, partition: partition) else {
            throw Failure(
                .unknownTopicOrPartition, "broker \(local) has no replica of \(move.partition)")
        }
        let disks = replicas.disks.disks
        guard let disk = disks.first(where: { $0.directory.path == move.directory }) else {
            throw Failure(
                .logDirNotFound,
                "\(move.directory) is not a log directory of broker \(local) that it can use; it has "
                    + disks.map(\.directory.path).joined(separator: ", "))
        }
        guard !disk.hasFailed else {
            throw Failure(.kafkaStorageError, "\(move.directory) has failed on broker \(local)")
        }
        // The directory that the replica is in may always be named: that cancels a move.
        guard !disk.isFull || disk.directory.hasFolder(replica.folder.name) else {
            throw Failure(
                .kafkaStorageError,
                "\(move.directory) is full on broker \(local); free some space there first")
        }
        replicas.move(replica, to: disk, rate: bytesPerSecond)
    }

    // MARK: What was set aside

    /// Puts a log that was set aside in the place of the partition's present one.
    package func useStray(named name: String, _ call: ServiceCall<Void>) {
        guard admit(call, to: .alterCluster) else { return }
        replicas.useStray(named: name).whenComplete { result in
            call.complete(
                result.mapError { $0 as? Failure ?? Failure(.unknownServerError, "\($0)") })
        }
    }

    /// Answers with the names of those that were there.
    package func deleteStrays(named names: Set<String>, _ call: ServiceCall<[String]>) {
        guard admit(call, to: .alterCluster) else { return }
        let image = metadata.current
        for name in names.sorted() {
            guard let stray = replicas.disks.stray(named: name)?.stray, image.mayNeed(stray) else {
                continue
            }
            return call.fail(
                Failure(
                    .invalidRequest,
                    "\(stray.folder) has no leader, and \(name) on broker \(local) may be the only copy of "
                        + "its records; bring the partition back first (see `millrace topic restore`), or "
                        + "delete the topic"))
        }
        // On a storage thread, as it may wait for a disk.
        replicas.onPool { [disks = replicas.disks] in
            call.succeed(disks.deleteStrays(named: names))
        }
    }

    // MARK: Describing

    /// - Parameter topics: only these; all if empty.
    package func describe(topics: Set<String>, _ call: ServiceCall<LogDirsDescription>) {
        guard admit(call, to: .describeCluster) else { return }
        let status = replicas.cleaner.status
        let wanted = replicas.allReplicas.filter { topics.isEmpty || topics.contains($0.topic) }
        let logs = replicas.shards.map { shard in
            let own = wanted.filter { $0.shard === shard }
            return shard.eventLoop.submit { own.compactMap { $0.describeLog(status) } }
        }
        EventLoopFuture.whenAllSucceed(logs, on: call.eventLoop).whenComplete { result in
            switch result {
            case .success(let shares):
                let logs = shares.flatMap { $0 } + copies(of: topics)
                // On a storage thread, as what was set aside is read from the disks.
                replicas.onPool { call.succeed(describe(logs, topics, status)) }
            case .failure(let error):
                call.fail(Failure(.unknownServerError, "\(error)"))
            }
        }
    }

    /// The copies that are being made for moves.
    private func copies(of topics: Set<String>) -> [LogDescription] {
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
                    ?? (disk.isFull ? "the disk is full; free some space and it goes on" : nil),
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

/// The log directories of one broker and what is in them.
package struct LogDirsDescription: Sendable {
    package struct Directory: Sendable {
        package var path: String
        package var isUsable: Bool
        /// What its file system has; `nil` if that is unknown.
        package var space: FileSystemSpace?
        /// Why it can't be used, or not written to; `nil` if all is well.
        package var problem: String?
        /// In the order of their partitions.
        package var logs: [LogDescription] = []
        /// The logs that were set aside.
        package var strays: [(stray: StrayLog, extent: LogExtent)] = []
    }

    package var broker: NodeID
    package var directories: [Directory]
    package var cleaner: CleanerStatus
    package var isCleanerEnabled: Bool
    /// The topics of the partitions that `cleaner` tells of, as far as they are still here.
    package var cleanedTopics: [TopicPartition: String]
}

/// One log on a disk.
package struct LogDescription: Sendable {
    package enum Content: Sendable {
        /// What the partition uses.
        case log(Log)
        /// What is to take the place of a log in another directory.
        case copy(copied: Int, total: Int, failure: String?)
    }

    package struct Log: Sendable {
        package var id: TopicPartition
        package var byteCount: Int
        package var segmentCount: Int
        package var logStartOffset: Offset
        package var logEndOffset: Offset
        /// As the replica knows it.
        package var highWatermark: Offset
        package var latestEpoch: LeaderEpoch
        /// The metadata are older than the log, so they can't say what becomes of it.
        package var isAheadOfMetadata: Bool
        /// `nil` where the topic isn't compacted.
        package var compaction: Compaction?
    }

    package struct Compaction: Sendable {
        package var firstDirtyOffset: Offset
        /// What there was to do when the cleaner last looked.
        package var need: CompactionNeed?
        /// How far a compaction is that is under way, from 0 to 1.
        package var progress: Double?
    }

    package var partition: PartitionName
    /// The log directory that it is in.
    var directory: String
    package var content: Content
}

extension Replica {
    /// What the log takes on its disk; `nil` while it isn't open.
    ///
    /// On the replica's event loop.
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
                            firstDirtyOffset: log.firstDirtyOffset, need: status.needs[id],
                            progress: status.running[id])
                    })))
    }
}
