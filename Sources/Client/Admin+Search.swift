internal import Essentials
internal import FoundationEssentials
public import NIOCore
internal import Protocol

/// What to look for in a partition; a record has to meet every condition that is set.
public struct RecordQuery: Sendable, Hashable {
    /// The whole key.
    public var key: ByteBuffer?
    /// A header of this name, with this whole value unless that is `nil`.
    public var header: RecordHeader?
    /// Somewhere in the key or in the value; upper and lower case differ.
    public var text: String?
    /// The value is JSON with something at this path, such as `customer.id` or `items[*].sku`.
    public var jsonPath: String?
    /// What is at `jsonPath`: the text of a string, or a number, `true`, `false` or `null` as it is written.
    public var jsonValue: String?
    /// In milliseconds since 1970; the end is exclusive.
    public var fromTime: Int64?
    public var toTime: Int64?
    /// The end is exclusive.
    public var fromOffset: Int64?
    public var toOffset: Int64?
    public var isolation = ConsumerConfiguration.Isolation.readCommitted
    /// The most hits of one call, up to 1,000.
    public var maxHits: Int32 = 100
    /// What the key, the headers and the value of a hit together are cut to, up to 8 MiB.
    public var maxHitBytes: Int32 = 1 << 20

    public init() {}
}

/// What one call of a search has found, and how far it has come.
public struct SearchPage: Sendable {
    public struct Hit: Sendable, Hashable {
        /// Its `leaderEpoch` is not known, and -1.
        public var record: ConsumedRecord
        /// Something of the record was cut off or left out.
        public var isTruncated: Bool
    }

    /// By their offsets.
    public var hits: [Hit]
    /// The query for the rest of the records that were there at the first call; `nil` when the search is complete.
    public var rest: RecordQuery?
    /// About how many bytes of the log this call has come past, and how many are left.
    public var scannedBytes: Int64
    public var remainingBytes: Int64
}

extension Admin {
    /// Has a partition's leader look through its records for a moment; only the hits travel.
    ///
    /// Call it again with the answer's `rest` until there is none. Partitions may be searched at the same time.
    public func search(
        _ query: RecordQuery, topic: String, partition: Int32
    ) async throws(MillraceError) -> SearchPage {
        let answer: WireSearchResponse = try await core.callLeader(
            of: partition, in: topic, MethodPath.search
        ) { _ in WireSearchRequest(query, topic: topic, partition: partition) }
        var rest = query
        (rest.fromOffset, rest.toOffset) = (answer.nextOffset, answer.endOffset)
        return SearchPage(
            hits: answer.hits.map { hit in
                let record = hit.record
                return SearchPage.Hit(
                    record: ConsumedRecord(
                        topic: topic, partition: partition, offset: record.offset,
                        timestamp: record.timestamp, key: record.key.storedBytes,
                        value: record.value.storedBytes,
                        headers: record.headers.map {
                            RecordHeader(name: $0.name, value: $0.value.storedBytes)
                        }, leaderEpoch: -1), isTruncated: hit.truncated)
            }, rest: answer.hasNextOffset ? rest : nil, scannedBytes: answer.scannedBytes,
            remainingBytes: answer.remainingBytes)
    }
}

extension WireSearchRequest {
    fileprivate init(_ query: RecordQuery, topic: String, partition: Int32) {
        self.init()
        self.topic = topic
        self.partition = partition
        if let bytes = query.key { key.bytes = Data(bytes.readableBytesView) }
        headerName = query.header?.name ?? ""
        if let bytes = query.header?.value { headerValue.bytes = Data(bytes.readableBytesView) }
        text = query.text ?? ""
        jsonPath = query.jsonPath ?? ""
        if let value = query.jsonValue { jsonValue = value }
        if let time = query.fromTime { fromTime = time }
        if let time = query.toTime { toTime = time }
        if let offset = query.fromOffset { fromOffset = offset }
        if let offset = query.toOffset { toOffset = offset }
        isolation = query.isolation == .readCommitted ? .readCommitted : .readUncommitted
        maxHits = query.maxHits
        maxHitBytes = query.maxHitBytes
    }
}

extension WirePayload {
    /// `nil` for none; no answer has the form `json`.
    fileprivate var storedBytes: ByteBuffer? {
        switch form {
        case .text(let text)?: ByteBuffer(string: text)
        case .bytes(let bytes)?: ByteBuffer(bytes: bytes)
        case .json?, nil: nil
        }
    }
}
