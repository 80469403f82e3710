public import NIOCore

/// A record header.
public struct RecordHeader: Sendable, Hashable {
    public var name: String
    public var value: ByteBuffer?

    public init(name: String, value: ByteBuffer?) {
        self.name = name
        self.value = value
    }
}

/// A record to produce.
public struct ProducerRecord: Sendable, Hashable {
    public var topic: String
    /// The target partition; if `nil`, `ProducerConfiguration.partitioner` chooses it.
    public var partition: Int32?
    public var key: ByteBuffer?
    /// `nil` is a tombstone in a compacted topic.
    public var value: ByteBuffer?
    public var headers: [RecordHeader]
    /// Milliseconds since the Unix epoch; the current time if `nil`.
    public var timestamp: Int64?

    public init(
        topic: String, partition: Int32? = nil, key: ByteBuffer? = nil, value: ByteBuffer?,
        headers: [RecordHeader] = [], timestamp: Int64? = nil
    ) {
        self.topic = topic
        self.partition = partition
        self.key = key
        self.value = value
        self.headers = headers
        self.timestamp = timestamp
    }

    public init(topic: String, partition: Int32? = nil, key: String? = nil, value: String) {
        self.init(
            topic: topic, partition: partition, key: key.map(ByteBuffer.init(string:)),
            value: ByteBuffer(string: value))
    }
}

/// The position of an acknowledged record.
public struct RecordMetadata: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    /// -1 with `Acks.none`.
    public var offset: Int64
}
