import DataProtos
import Essentials
import FoundationEssentials
public import NIOCore
import RPC

/// The conditions of a search, all of which a record must meet.
public struct RecordQuery: Sendable, Hashable {
    /// Matches the exact key.
    public var key: ByteBuffer?
    /// Matches a header with this name and, unless it is `nil`, exactly this value.
    public var header: RecordHeader?
    /// Matches a case-sensitive substring of the key or the value.
    public var text: String?
    /// Matches JSON values in which this path exists, such as `customer.id` or `items[*].sku`.
    public var jsonPath: String?
    /// The value required at `jsonPath`: the contents of a string, or the literal text of a number, boolean or `null`.
    public var jsonValue: String?
    /// The timestamp range in milliseconds since the Unix epoch, with an exclusive end.
    public var fromTime: Int64?
    public var toTime: Int64?
    /// The offset range, with an exclusive end.
    public var fromOffset: Int64?
    public var toOffset: Int64?
    public var isolation = ConsumerConfiguration.Isolation.readCommitted
    /// The maximum number of hits per call, up to 1,000.
    public var maxHits: Int32 = 100
    /// The total size to which the key, headers and value of a hit are truncated, up to 8 MiB.
    public var maxHitBytes: Int32 = 1 << 20

    public init() {}
}

/// The hits and the progress of one search call.
public struct SearchPage: Sendable {
    public struct Hit: Sendable, Hashable {
        /// The matching record, whose `leaderEpoch` is always -1.
        public var record: ConsumedRecord
        /// Whether part of the record was omitted.
        public var isTruncated: Bool
    }

    /// Sorted by offset.
    public var hits: [Hit]
    /// The query for the remaining records that existed at the first call; `nil` when the search is complete.
    public var nextQuery: RecordQuery?
    /// Approximately how many log bytes this call scanned, and how many remain.
    public var scannedBytes: Int64
    public var remainingBytes: Int64
}

extension Admin {
    /// Scans part of a partition on its leader and returns only the matching records.
    ///
    /// Call it again with the page's `nextQuery` until that is `nil`. Partitions can be searched concurrently.
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_REQUEST` for an invalid query, `LEADER_NOT_AVAILABLE`, or a
    ///   common error (see `Admin`).
    public func search(
        _ query: RecordQuery, topic: String, partition: Int32
    ) async throws(MillraceError) -> SearchPage {
        let response: WireSearchResponse = try await core.callLeader(
            of: partition, in: topic, MethodPath.search
        ) { _ in WireSearchRequest(query, topic: topic, partition: partition) }
        var nextQuery = query
        (nextQuery.fromOffset, nextQuery.toOffset) = (response.nextOffset, response.endOffset)
        return SearchPage(
            hits: response.hits.map { hit in
                let record = hit.record
                return SearchPage.Hit(
                    record: ConsumedRecord(
                        topic: topic, partition: partition, offset: record.offset,
                        timestamp: record.timestamp, key: record.key.storedBytes,
                        value: record.value.storedBytes,
                        headers: record.headers.map {
                            RecordHeader(name: $0.name, value: $0.value.storedBytes)
                        }, leaderEpoch: -1), isTruncated: hit.truncated)
            }, nextQuery: response.hasNextOffset ? nextQuery : nil,
            scannedBytes: response.scannedBytes,
            remainingBytes: response.remainingBytes)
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
    /// The payload's bytes or `nil`, given that responses never use the `json` form.
    fileprivate var storedBytes: ByteBuffer? {
        switch form {
        case .text(let text)?: ByteBuffer(string: text)
        case .bytes(let bytes)?: ByteBuffer(bytes: bytes)
        case .json?, nil: nil
        }
    }
}
