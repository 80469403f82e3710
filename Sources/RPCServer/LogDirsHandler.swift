import AdminProtos
import BrokerServices
import Essentials
import NodeCore
import RPC
import Replicas
import Storage

/// Handles the log directory methods of `millrace.v1.Admin`, which each broker serves itself.
enum LogDirsHandler {
    static func register(_ logDirs: LogDirsService, in router: inout Router) {
        router.serve(MethodPath.describeLogDirs) { call throws(Failure) in
            let request = try call.decode(WireDescribeLogDirsRequest.self)
            logDirs.describe(
                topics: Set(request.topics),
                call.responding(mayBeForwarded: false) { WireDescribeLogDirsResponse($0) })
        }
        router.serve(MethodPath.admin + "AlterReplicaLogDirs") { call throws(Failure) in
            call.respond(
                try alter(
                    try call.decode(WireAlterReplicaLogDirsRequest.self), logDirs, for: call.caller)
            )
        }
        router.serve(MethodPath.admin + "UseStrayLog") {
            call throws(Failure) in
            let request = try call.decode(WireUseStrayLogRequest.self)
            logDirs.useStray(
                named: request.name,
                call.responding(mayBeForwarded: false) { WireUseStrayLogResponse() })
        }
        router.serve(
            MethodPath.admin + "DeleteStrayLogs", maxRequestBytes: Router.largeRequestBytes
        ) {
            call throws(Failure) in
            let request = try call.decode(WireDeleteStrayLogsRequest.self)
            logDirs.deleteStrays(
                named: Set(request.names),
                call.responding(mayBeForwarded: false) { names in
                    var response = WireDeleteStrayLogsResponse()
                    response.names = names
                    return response
                })
        }
    }

    private static func alter(
        _ request: WireAlterReplicaLogDirsRequest, _ logDirs: LogDirsService, for caller: Caller
    ) throws(Failure) -> WireAlterReplicaLogDirsResponse {
        guard request.bytesPerSecond >= 0 else {
            throw Failure(.invalidRequest, "bytes_per_second must not be negative")
        }
        var response = WireAlterReplicaLogDirsResponse()
        var messages = ErrorMessageBudget()
        let moves = request.moves.map {
            LogDirsService.Move(
                partition: PartitionName(topic: $0.topic, partition: $0.partition),
                directory: $0.logDir)
        }
        let refusals = try logDirs.start(
            moves, bytesPerSecond: Int(clamping: request.bytesPerSecond), for: caller)
        for (move, refusal) in zip(request.moves, refusals) {
            var result = WireAlterReplicaLogDirsResponse.Result()
            result.topic = move.topic
            result.partition = move.partition
            if let error = refusal {
                result.error = (error.code ?? .unknownServerError).name
                result.errorMessage = messages.limit(error.message)
            }
            response.results.append(result)
        }
        return response
    }
}

extension WireDescribeLogDirsResponse {
    fileprivate init(_ description: LogDirsDescription) {
        self.init()
        brokerID = description.broker.rawValue
        cleaner = WireCleanerDescription(description)
        logDirs = description.directories.map { directory in
            var wire = WireLogDirDescription()
            wire.path = directory.path
            wire.error = directory.problem ?? ""
            wire.replicas = directory.logs.map { WireReplicaLogDescription($0) }
            wire.strays = directory.strays.map { WireStrayLogDescription($0.stray, $0.extent) }
            return wire
        }
    }
}

extension WireReplicaLogDescription {
    fileprivate init(_ description: LogDescription) {
        self.init()
        topic = description.partition.topic
        partition = description.partition.partition
        switch description.content {
        case .copy(let copied, let total, let failure):
            isFuture = true
            size = Int64(copied)
            logSize = Int64(total)
            error = failure ?? ""
        case .log(let log):
            size = Int64(log.byteCount)
            logStartOffset = log.logStartOffset.rawValue
            logEndOffset = log.logEndOffset.rawValue
            segments = Int32(clamping: log.segmentCount)
            topicID = log.id.topic.description
            lastLeaderEpoch = log.latestEpoch.rawValue
            isAheadOfMetadata = log.isAheadOfMetadata
            if let found = log.compaction { compaction = WireCompactionDescription(found) }
        }
    }
}

extension WireCompactionDescription {
    fileprivate init(_ compaction: LogDescription.Compaction) {
        self.init()
        firstDirtyOffset = compaction.firstDirtyOffset.rawValue
        if let need = compaction.backlog {
            cleanBytes = Int64(need.cleanBytes)
            dirtyBytes = Int64(need.dirtyBytes)
            dirtyRatio = need.dirtyRatio
        }
        if let fraction = compaction.progress { progress = fraction }
    }
}

extension WireStrayLogDescription {
    fileprivate init(_ stray: StrayLog, _ extent: LogExtent) {
        self.init()
        name = stray.name
        topic = stray.folder.topic
        partition = stray.folder.partition
        topicID = stray.topicID?.description ?? ""
        size = Int64(extent.size)
        lastLeaderEpoch = extent.lastEpoch.rawValue
        logEndOffset = extent.logEndOffset.rawValue
    }
}

extension WireCleanerDescription {
    fileprivate init(_ description: LogDirsDescription) {
        self.init()
        let status = description.cleaner
        enabled = description.isCleanerEnabled
        runs = Int64(status.runs)
        failedRuns = Int64(status.failedRuns)
        bytesBefore = status.bytesBefore
        bytesAfter = status.bytesAfter
        tombstonesRemoved = status.removedTombstones
        if let last = status.last {
            lastRun.topic = description.cleanedTopics[last.partition] ?? ""
            lastRun.partition = last.partition.partition
            lastRun.bytesBefore = Int64(last.summary.bytesBefore)
            lastRun.bytesAfter = Int64(last.summary.bytesAfter)
            lastRun.seconds = Double(last.duration.nanoseconds) / 1e9
            lastRun.recordsKept = Int64(last.summary.keptRecords)
            lastRun.recordsRemoved = Int64(last.summary.removedRecords)
            lastRun.tombstonesRemoved = Int64(last.summary.removedTombstones)
        }
        running = status.running.sorted { $0.key < $1.key }.map { id, fraction in
            var progress = WireCleanerProgress()
            progress.topic = description.cleanedTopics[id] ?? ""
            progress.partition = id.partition
            progress.progress = fraction
            return progress
        }
    }
}
