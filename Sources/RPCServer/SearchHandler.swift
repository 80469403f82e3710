import BrokerServices
import DataProtos
import Essentials
import NIOCore
import NodeCore
import Network
import RPC
import Records
import Replicas

/// Handles `millrace.v1.Broker/Search`.
enum SearchHandler {
    /// The peak memory for encoding a response, in which escaping may turn one byte into six.
    private static let encodingBytes = 64 << 20

    static func register(_ partitions: PartitionService, in router: inout Router) {
        router.serve(MethodPath.search) { call throws(Failure) in
            partitions.perform(
                try SearchRequest(try call.decode(WireSearchRequest.self)),
                call.forService(mayBeForwarded: true) { result in
                    call.end(with: result) {
                        respond(call, with: $0, by: partitions.replicas.environment.workers)
                    }
                })
        }
    }

    private static func respond(
        _ call: ServerCall, with outcome: SearchOutcome, by workers: RecordWorkers
    ) {
        guard !outcome.hits.isEmpty else { return call.respond(WireSearchResponse(outcome)) }
        let encoding = call.encoding
        let ticket = workers.perform(
            for: call.connectionID, maxBytes: encodingBytes, on: call.eventLoop
        ) {
            Result { () throws(Failure) in try encoding.encode(WireSearchResponse(outcome)) }
        } then: { result in
            guard let result else { return }
            call.end(with: result) { message in
                outcome.reservation?.resize(to: message.readableBytes)
                call.respond(encoded: message, holding: outcome.reservation)
            }
        }
        call.onCancel = { ticket.cancel() }
    }
}

extension SearchRequest {
    private static let maxConditionBytes = 16 << 10

    init(_ wire: WireSearchRequest) throws(Failure) {
        self.init(partition: PartitionName(topic: wire.topic, partition: wire.partition))
        if wire.hasKey { filter.key = try Self.bytes(of: wire.key, "key") }
        if !wire.headerName.isEmpty { filter.headerName = Array(wire.headerName.utf8) }
        if wire.hasHeaderValue {
            try Self.require(!wire.headerName.isEmpty, "`header_value` needs a `header_name`")
            filter.headerValue = try Self.bytes(of: wire.headerValue, "header_value")
        }
        if !wire.text.isEmpty { filter.text = Array(wire.text.utf8) }
        let sizes =
            [filter.key, filter.headerName, filter.headerValue, filter.text].map { $0?.count ?? 0 }
            + [wire.jsonPath.utf8.count, wire.jsonValue.utf8.count]
        try Self.require(
            sizes.allSatisfy { $0 <= Self.maxConditionBytes },
            "a search condition may have at most \(Self.maxConditionBytes) bytes")
        if wire.jsonPath.isEmpty {
            try Self.require(!wire.hasJsonValue, "`json_value` needs a `json_path`")
        } else {
            filter.json = try JSONCondition(
                path: wire.jsonPath, value: wire.hasJsonValue ? wire.jsonValue : nil)
        }
        if wire.hasFromTime { filter.fromTime = wire.fromTime }
        if wire.hasToTime { filter.toTime = wire.toTime }
        try Self.require(
            filter.fromTime ?? .min <= filter.toTime ?? .max, "`to_time` is before `from_time`")
        try Self.require(
            wire.fromOffset >= 0 && wire.toOffset >= 0 && wire.maxHits >= 0 && wire.maxHitBytes >= 0
                && wire.maxScanBytes >= 0, "offsets and limits must not be negative")
        fromOffset = Offset(wire.fromOffset)
        if wire.hasToOffset { toOffset = Offset(wire.toOffset) }
        if wire.isolation == .readUncommitted { isolation = .uncommitted }
        if wire.maxHits > 0 { maxHits = min(Int(wire.maxHits), 1_000) }
        if wire.maxHitBytes > 0 {
            maxHitBytes = min(Int(wire.maxHitBytes), ReadableRecords.maxBytes)
        }
        if wire.maxScanBytes > 0 { maxScanBytes = min(Int(wire.maxScanBytes), maxScanBytes) }
    }

    private static func require(_ condition: Bool, _ message: @autoclosure () -> String)
        throws(Failure)
    {
        if !condition { throw Failure(.invalidRequest, message()) }
    }

    private static func bytes(of payload: WirePayload, _ field: String) throws(Failure) -> [UInt8] {
        guard let bytes = payload.storedBytes else {
            throw Failure(.invalidRequest, "`\(field)` must be given as `text` or `bytes`")
        }
        return Array(bytes.readableBytesView)
    }
}

extension WireSearchResponse {
    fileprivate init(_ outcome: SearchOutcome) {
        self.init()
        hits = outcome.hits.map { hit in
            var wire = WireSearchHit()
            wire.record = WireRecord(hit.record)
            wire.truncated = hit.isTruncated
            if let bytes = hit.valueBytes { wire.valueBytes = Int32(clamping: bytes) }
            return wire
        }
        if let next = outcome.nextOffset { nextOffset = next.rawValue }
        endOffset = outcome.endOffset.rawValue
        scannedBytes = outcome.scannedBytes
        remainingBytes = outcome.remainingBytes
    }
}
