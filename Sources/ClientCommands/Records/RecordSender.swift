import CommandSupport
import Millrace
import NIOCore

/// Converts the input of `millrace produce` into records, and enqueues them.
///
/// The options are copied into plain stored properties, because this code runs for every line.
struct RecordSender {
    /// Records up to this size are below any sensible size limit, so they need no individual completion callback.
    private static let smallRecordBytes = 64 << 10

    let producer: Producer
    private let progress: ProduceProgress
    private let topic: String
    private let isJSON: Bool
    private let partition: Int32?
    /// Whether `--partitioner` overrides the partition in the JSON input.
    private let ignoresPartition: Bool
    private let keySeparator: [UInt8]?
    private let key: ByteBuffer?
    private let headers: [RecordHeader]
    private let emptyIsTombstone: Bool

    init(_ command: ProduceCommand, _ producer: Producer, _ progress: ProduceProgress) {
        self.producer = producer
        self.progress = progress
        topic = command.topic
        isJSON = command.input == .json
        partition = command.partition
        ignoresPartition = command.partitioner != nil
        keySeparator = command.keySeparator.map { Array($0.utf8) }
        key = command.key.map { ByteBuffer(string: $0) }
        headers = command.header.map(\.header)
        emptyIsTombstone = command.emptyIsTombstone
    }

    /// Enqueues one record, or returns `false` if the producer's buffer is full.
    func send(_ bytes: UnsafeRawBufferPointer, _ timestamp: Int64) throws -> Bool {
        if isJSON { return try send(JSONRecord(ByteBuffer(bytes: bytes)), timestamp) }
        let (lineKey, value) = split(bytes)
        let recordValue = emptyIsTombstone && value.isEmpty ? nil : value
        guard lineKey == nil, let key else { return try send(lineKey, recordValue, timestamp) }
        return try key.withUnsafeReadableBytes { try send($0, recordValue, timestamp) }
    }

    private func send(
        _ key: UnsafeRawBufferPointer?, _ value: UnsafeRawBufferPointer?, _ timestamp: Int64
    ) throws(MillraceError) -> Bool {
        try producer.enqueue(
            topic: topic, partition: partition, key: key, value: value, headers: headers,
            timestamp: timestamp,
            completion: value?.count ?? 0 > Self.smallRecordBytes ? progress.makeCompletion() : nil)
    }

    private func send(_ record: JSONRecord, _ timestamp: Int64) throws(MillraceError) -> Bool {
        let value = emptyIsTombstone && record.value?.readableBytes == 0 ? nil : record.value
        return try producer.enqueue(
            ProducerRecord(
                topic: topic, partition: partition ?? (ignoresPartition ? nil : record.partition),
                key: record.key ?? key, value: value, headers: record.headers + headers,
                timestamp: record.timestamp ?? timestamp),
            completion: progress.makeCompletion())
    }

    /// Splits a line into key and value; the key is `nil` if no separator is configured or found.
    private func split(
        _ line: UnsafeRawBufferPointer
    ) -> (key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer) {
        guard let separator = keySeparator else { return (nil, line) }
        var index = 0
        while index + separator.count <= line.count {
            if line[index] == separator[0], line[index...].starts(with: separator) {
                return (
                    UnsafeRawBufferPointer(rebasing: line[..<index]),
                    UnsafeRawBufferPointer(rebasing: line[(index + separator.count)...])
                )
            }
            index += 1
        }
        return (nil, line)
    }
}
