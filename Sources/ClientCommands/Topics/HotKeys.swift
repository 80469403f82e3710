import enum Essentials.JSONValue
import func Essentials.counted
import CommandSupport
import Millrace
import NIOCore

/// Samples the latest records of some partitions to find the keys with the most bytes.
struct HotKeys {
    private struct Key: Hashable {
        var topic: String
        var partition: Int32
        /// `nil` for records without a key.
        var bytes: ByteBuffer?
    }

    private struct Count {
        var records = 0
        var bytes = 0
    }

    /// The number of records sampled.
    private(set) var recordCount = 0
    private var byteCount = 0
    private var partitions: [TopicPartition] = []
    private var counts: [Key: Count] = [:]

    /// - Parameter records: The total number of records to sample.
    init(
        of busy: some Collection<PartitionLoadDescription>, records: Int, client: MillraceClient
    ) async throws {
        let admin = Admin(client: client)
        var assignments: [ConsumerAssignment] = []
        for partition in busy {
            let (topic, number) = (partition.topic, partition.partition)
            let first = try await admin.offset(of: .earliest, topic: topic, partition: number)
            let end = try await admin.offset(of: .latest, topic: topic, partition: number)
            guard let first = first.offset, let end = end.offset, end > first else { continue }
            let start = max(first, end - Int64(max(1, records / busy.count)))
            assignments.append(
                ConsumerAssignment(topic: topic, partition: number, start: .offset(start)))
            partitions.append(TopicPartition(topic: topic, partition: number))
        }
        guard !assignments.isEmpty else { return }
        var configuration = ConsumerConfiguration()
        configuration.stopsAtEnd = true
        // Retention may overtake this consumer.
        configuration.autoOffsetReset = .earliest
        let consumer = try Consumer(
            client: client, partitions: assignments, configuration: configuration)
        for try await batch in consumer { try batch.forEach { count($0) } }
        await consumer.close()
    }

    private mutating func count(_ record: ConsumedRecord) {
        let bytes = (record.key?.readableBytes ?? 0) + (record.value?.readableBytes ?? 0)
        recordCount += 1
        byteCount += bytes
        // Copy the key, because the record's buffer retains its whole batch.
        let key = Key(
            topic: record.topic, partition: record.partition,
            bytes: record.key.map { ByteBuffer(bytes: $0.readableBytesView) })
        counts[key, default: Count()].records += 1
        counts[key]?.bytes += bytes
    }

    /// Returns the top keys by bytes.
    private func hottest(_ limit: Int) -> [(key: Key, count: Count)] {
        let ranked = counts.map { (key: $0.key, count: $0.value, name: name(of: $0.key)) }
            .sorted { left, right in
                (right.count.bytes, right.count.records, left.name)
                    < (left.count.bytes, left.count.records, right.name)
            }
        return ranked.prefix(limit).map { ($0.key, $0.count) }
    }

    private func name(of key: Key) -> String {
        key.bytes == nil ? "none" : ConsumedRecord.json(key.bytes).text()
    }

    func lines(_ limit: Int) -> [String] {
        guard recordCount > 0 else { return ["The busiest partitions have no records to sample."] }
        var table = Table("KEY", "PARTITION", "RECORDS", "BYTES", "SHARE OF BYTES")
        for (key, count) in hottest(limit) {
            let name = name(of: key)
            table.add(
                name.count > 40 ? name.prefix(39) + "…" : name, "\(key.topic)-\(key.partition)",
                "\(count.records)", byteText(Int64(count.bytes)), percentText(byteShare(count)))
        }
        return table.lines + [
            "Keys were sampled from the latest \(counted(recordCount, "record")) in "
                + "\(partitions.summary)."
        ]
    }

    private func byteShare(_ count: Count) -> Double {
        Double(count.bytes) / Double(max(1, byteCount))
    }

    func json(_ limit: Int) -> [JSONValue] {
        hottest(limit).map { key, count in
            .object([
                ("topic", .string(key.topic)), ("partition", JSONValue(key.partition)),
                ("key", ConsumedRecord.json(key.bytes)), ("records", JSONValue(count.records)),
                ("bytes", JSONValue(count.bytes)), ("share", .number(byteShare(count))),
            ])
        }
    }
}
