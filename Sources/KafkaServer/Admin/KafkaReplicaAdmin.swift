import BrokerServices
import Configuration
import Essentials
import KafkaWire
import Metadata
import NodeCore
import Storage

/// Handles the admin APIs that each broker serves for its own disks and replicas.
struct KafkaReplicaAdmin: Sendable {
    let services: Services

    func describeLogDirs(
        _ request: Kafka.DescribeLogDirs.Request, for call: KafkaCall<Kafka.DescribeLogDirs>
    ) {
        let requested = request.topics.map { topics in
            Set(
                topics.flatMap { topic in
                    topic.partitions.map { PartitionName(topic: topic.name, partition: $0) }
                })
        }
        services.logDirs.describe(
            topics: Set((request.topics ?? []).map(\.name)),
            call.forService { (result: Result<LogDirsDescription, Failure>) in
                switch result {
                case .success(let description):
                    let results = description.directories.map { directory in
                        Kafka.DescribeLogDirs.Response.Result(
                            directory, where: { requested?.contains($0) ?? true })
                    }
                    call.respond(Kafka.DescribeLogDirs.Response(results: results))
                case .failure(let failure):
                    call.respond(Kafka.DescribeLogDirs.Response(error: failure.kafkaCode))
                }
            })
    }

    func alterReplicaLogDirs(
        _ request: Kafka.AlterReplicaLogDirs.Request, for call: KafkaCall<Kafka.AlterReplicaLogDirs>
    ) {
        typealias Result = Kafka.AlterReplicaLogDirs.Response.Result
        var moves: [LogDirsService.Move] = []
        for directory in request.directories {
            for topic in directory.topics {
                moves += topic.partitions.map {
                    LogDirsService.Move(
                        partition: PartitionName(topic: topic.name, partition: $0),
                        directory: directory.path)
                }
            }
        }
        let rate =
            services.metadata.metadata.current.settings(of: .broker(services.metadata.local))
            .logDirectoryMoveRate ?? 0
        var failures: ArraySlice<Failure?>
        do throws(Failure) {
            failures = try services.logDirs.start(moves, bytesPerSecond: rate, for: call.caller)[
                ...]
        } catch {
            failures = ArraySlice(repeating: error, count: moves.count)
        }
        var response = Kafka.AlterReplicaLogDirs.Response()
        for directory in request.directories {
            for topic in directory.topics {
                let partitions = topic.partitions.map {
                    Result.Partition(partition: $0, error: failures.removeFirst()?.kafkaCode)
                }
                response.results.append(Result(name: topic.name, partitions: partitions))
            }
        }
        call.respond(response)
    }
}

extension Kafka.DescribeLogDirs.Response.Result {
    fileprivate init(
        _ directory: LogDirsDescription.Directory, where isWanted: (PartitionName) -> Bool
    ) {
        self.init(path: directory.path)
        if !directory.isUsable { error = .kafkaStorageError }
        let logs = directory.logs.filter { isWanted($0.partition) }
        topics = Dictionary(grouping: logs, by: \.partition.topic).sorted { $0.key < $1.key }.map {
            Topic(name: $0.key, partitions: $0.value.map { Topic.Partition($0) })
        }
        totalBytes = directory.space.map { Int64($0.total) } ?? -1
        usableBytes = directory.space.map { Int64($0.free) } ?? -1
    }
}

extension Kafka.DescribeLogDirs.Response.Result.Topic.Partition {
    fileprivate init(_ log: LogDescription) {
        self.init(partition: log.partition.partition)
        switch log.content {
        case .log(let log):
            partitionSize = Int64(log.byteCount)
            offsetLag = max(0, log.highWatermark - log.logEndOffset)
        case .copy(let copied, _, _):
            partitionSize = Int64(copied)
            // The log is copied byte by byte, so the lag in records is unknown.
            offsetLag = -1
            isFutureKey = true
        }
    }
}
