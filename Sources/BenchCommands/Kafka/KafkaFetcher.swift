import CommandSupport
import Essentials
import KafkaWire
import NIOCore
import Records

/// Reads partitions from their leader, with the next fetch in flight while records are decoded, as Java's consumer does.
struct KafkaFetcher {
    /// Kafka's defaults of `fetch.max.bytes` and `fetch.max.wait.ms`.
    private static let maxBytes: Int32 = 50 << 20
    private static let maxWaitMilliseconds: Int32 = 500
    private static let stallSeconds = 35

    private let connection: KafkaConnection
    private let version: Int16
    private let topic: String
    private let fetchBytes: Int32
    private let ends: [Int32: Int64]
    /// The next offset of each partition that has not reached its end.
    private var positions: [Int32: Int64]
    private var inFlight: EventLoopFuture<Kafka.Fetch.Response>?
    private var lastProgress = SystemClock.now

    /// Sends the first fetch.
    ///
    /// - Parameters:
    ///   - fetchBytes: The limit per partition and fetch.
    ///   - ends: The offsets at which to stop; other partitions are read indefinitely.
    init(
        _ connection: KafkaConnection, topic: String, fetchBytes: Int, from starts: [Int32: Int64],
        to ends: [Int32: Int64] = [:]
    ) throws(CommandFailure) {
        self.connection = connection
        version = try connection.version(of: Kafka.Fetch.self, in: 4...12)
        self.topic = topic
        self.fetchBytes = Int32(clamping: max(1, fetchBytes))
        self.ends = ends
        positions = starts.filter { $0.value < ends[$0.key] ?? .max }
        fetch()
    }

    /// Returns the totals of the next response, which may be empty, or `nil` after the end of all partitions.
    ///
    /// - Throws: if a fetch fails, a batch is corrupt, or no partition advances for too long.
    mutating func next() async throws -> BenchReadTotals? {
        try Task.checkCancellation()
        guard let response = try await inFlight?.get() else { return nil }
        if let code = response.error { throw KafkaFailure(action: "fetch \(topic)", code: code) }
        var fetched: [(batches: ByteBuffer, offsets: Range<Int64>)] = []
        var totals = BenchReadTotals()
        do {
            for partition in response.topics.flatMap(\.partitions) {
                let index = partition.partition
                if let code = partition.error {
                    throw KafkaFailure(action: "fetch \(topic)-\(index)", code: code)
                }
                guard let start = positions[index], let records = partition.records,
                    let (batches, next) = try Self.completeBatches(in: records), next > start
                else { continue }
                let end = ends[index] ?? .max
                positions[index] = next < end ? next : nil
                fetched.append((batches, start..<end))
                lastProgress = SystemClock.now
            }
            guard SystemClock.now - lastProgress < .seconds(Self.stallSeconds) else {
                throw CommandFailure(
                    "\(connection.address) returned no records of \(topic) for \(Self.stallSeconds) s; see its log"
                )
            }
            fetch()
            for (batches, offsets) in fetched {
                var reader = RecordReader(batches)
                while let record = try reader.next() {
                    guard offsets.contains(record.offset.rawValue) else { continue }
                    totals.records += 1
                    totals.bytes += record.value?.readableBytes ?? 0
                }
            }
        } catch let error as RecordError {
            throw CommandFailure(
                "\(connection.address) sent an unreadable batch of \(topic): \(error); see its log")
        }
        return totals
    }

    /// Restarts the time within which a partition must advance.
    mutating func resetStallTimeout() { lastProgress = SystemClock.now }

    private mutating func fetch() {
        inFlight = nil
        guard !positions.isEmpty else { return }
        let partitions = positions.map { partition, offset in
            Kafka.Fetch.Request.Topic.Partition(
                partition: partition, fetchOffset: offset, partitionMaxBytes: fetchBytes)
        }
        let request = Kafka.Fetch.Request(
            maxWaitMilliseconds: Self.maxWaitMilliseconds, minBytes: 1, maxBytes: Self.maxBytes,
            topics: [.init(name: topic, partitions: partitions)])
        inFlight = connection.send(Kafka.Fetch.self, request, version: version)
    }

    /// Returns `records` without the partial batch that a broker may append, and the offset after them.
    private static func completeBatches(
        in records: ByteBuffer
    ) throws(RecordError) -> (batches: ByteBuffer, next: Int64)? {
        var length = 0
        var next: Int64?
        while length < records.readableBytes {
            do {
                let header = try RecordBatchHeader(records, at: records.readerIndex + length)
                length += header.totalSize
                next = header.nextOffset.rawValue
            } catch {
                guard case .incomplete = error else { throw error }
                break
            }
        }
        guard let next, let batches = records.getSlice(at: records.readerIndex, length: length)
        else { return nil }
        return (batches, next)
    }
}

extension KafkaConnection {
    /// The special timestamps of ListOffsets.
    enum LogBoundary: Int64 {
        case earliest = -2
        case latest = -1
    }

    /// Returns an offset for each of `partitions`, or throws a `KafkaFailure`.
    func offsets(
        _ boundary: LogBoundary, of partitions: [Int32], in topic: String
    ) async throws -> [Int32: Int64] {
        let request = Kafka.ListOffsets.Request(
            replicaID: -1,
            topics: [
                .init(
                    name: topic,
                    partitions: partitions.map {
                        .init(partition: $0, timestamp: boundary.rawValue)
                    })
            ])
        let response = try await call(Kafka.ListOffsets.self, request, versions: 1...7)
        let results = Dictionary(response.topics.flatMap(\.partitions).map { ($0.partition, $0) }) {
            $1
        }
        var offsets: [Int32: Int64] = [:]
        for partition in partitions {
            guard let result = results[partition], result.error == nil, result.offset >= 0 else {
                throw KafkaFailure(
                    action: "list the offsets of \(topic)-\(partition)",
                    code: results[partition]?.error ?? .offsetNotAvailable)
            }
            offsets[partition] = result.offset
        }
        return offsets
    }
}
