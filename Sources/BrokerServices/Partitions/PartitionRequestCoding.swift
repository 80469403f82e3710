import AdminProtos
import DataProtos
package import Essentials
import FoundationEssentials
package import NIOCore
import RPC
package import Records
import Replicas
import Storage
import Transactions

// Encodes the requests that `BrokerPeers` forwards to a partition's leader, and decodes the leader's responses.

extension ProduceRequest {
    /// The request in its compact wire form.
    var buffers: [ByteBuffer] {
        var head = ByteBuffer()
        head.writeProtobufHead(1, length: partition.topic.utf8.count)
        head.writeString(partition.topic)
        head.writeProtobufField(2, varint: Int64(partition.partition))
        head.writeProtobufField(3, varint: Int64(WireAcks(acks).rawValue))
        head.writeProtobufField(4, varint: timeout.milliseconds)
        if let id = options.transactionalID {
            head.writeProtobufHead(6, length: id.utf8.count)
            head.writeString(id)
        }
        if let producer = options.producer {
            head.writeProtobufField(7, varint: producer.id)
            head.writeProtobufField(8, varint: Int64(producer.epoch))
        }
        if let end = options.expectedEnd { head.writeProtobufField(9, varint: end.rawValue) }
        if let last = options.expectedLastSequence {
            head.writeProtobufField(10, varint: Int64(last))
        }
        head.writeProtobufHead(15, length: batches.readableBytes)
        return [head, batches]
    }
}

extension ProduceOutcome {
    init(_ response: WireProduceResponse) throws(Failure) {
        guard let result = response.results.first else {
            throw Failure(.unknownServerError, "the leader's response is empty")
        }
        self.init(
            baseOffset: result.hasBaseOffset ? Offset(result.baseOffset) : Offset(-1),
            count: Int(result.count), appendTime: result.hasTimestamp ? result.timestamp : nil)
    }
}

extension WireFetchRequest {
    /// Asks for the response in its compact form.
    init(_ request: FetchRecordsRequest) {
        self.init()
        topic = request.partition.topic
        partition = request.partition.partition
        offset = request.offset.rawValue
        minBytes = Int32(clamping: request.minBytes)
        if let bytes = request.maxBytes { maxBytes = Int32(clamping: bytes) }
        maxWaitMs = Int32(clamping: request.maxWait.milliseconds)
        if let epoch = request.currentLeaderEpoch { currentLeaderEpoch = epoch.rawValue }
        if let epoch = request.lastFetchedEpoch { lastFetchedEpoch = epoch.rawValue }
        isolation = WireIsolation(request.isolation)
        rack = request.rack
        fromReplica = request.fromReplica
        if let offset = request.minHighWatermark { minHighWatermark = offset.rawValue }
    }
}

extension FetchOutcome {
    init(_ response: WireFetchResponse) {
        self.init(
            batches: ByteBuffer(bytes: response.recordBatches),
            highWatermark: Offset(response.highWatermark),
            logStartOffset: Offset(response.logStartOffset),
            leaderEpoch: LeaderEpoch(response.leaderEpoch))
        if response.hasLastStableOffset { lastStableOffset = Offset(response.lastStableOffset) }
        aborted = response.abortedTransactions.map {
            AbortedTransaction(
                producerID: $0.producerID, firstOffset: Offset($0.firstOffset),
                lastOffset: Offset($0.lastOffset), lastStableOffset: 0)
        }
        stalenessMilliseconds = response.stalenessMs
        if response.hasPreferredReadReplica {
            preferredReplica = NodeID(response.preferredReadReplica)
        }
    }

    /// The leader epoch of the last record before `offset`.
    package func leaderEpoch(before offset: Offset) -> LeaderEpoch? {
        var epoch: LeaderEpoch?
        var index = batches.readerIndex
        while index < batches.writerIndex,
            let header = try? RecordBatchHeader(batches, at: index), header.baseOffset < offset
        {
            epoch = header.leaderEpoch
            index += header.totalSize
        }
        return epoch
    }

    /// The records that a read_committed consumer skips.
    package var abortedRecords: AbortedRecords { AbortedRecords(aborted) }
}

extension WireListOffsetsRequest {
    init(_ request: OffsetRequest) {
        self.init()
        topic = request.partition.topic
        partition = request.partition.partition
        switch request.query {
        case .earliest: earliest = true
        case .latest: latest = true
        case .maxTimestamp: maxTimestamp = true
        case .timestamp(let time): timestamp = time
        case .record(let offset): atOffset = offset.rawValue
        }
        if let epoch = request.currentLeaderEpoch { currentLeaderEpoch = epoch.rawValue }
        isolation = WireIsolation(request.isolation)
    }
}

extension OffsetOutcome {
    init(_ wire: WireListOffsetsResponse) {
        self.init(
            offset: wire.hasOffset ? Offset(wire.offset) : nil,
            timestamp: wire.hasTimestamp ? wire.timestamp : nil,
            leaderEpoch: LeaderEpoch(wire.leaderEpoch),
            stalenessMilliseconds: wire.stalenessMs)
    }
}

extension WireSearchRequest {
    init(_ request: SearchRequest) {
        self.init()
        topic = request.partition.topic
        partition = request.partition.partition
        let filter = request.filter
        if let bytes = filter.key { key.bytes = Data(bytes) }
        headerName = String(decoding: filter.headerName ?? [], as: UTF8.self)
        if let bytes = filter.headerValue { headerValue.bytes = Data(bytes) }
        text = String(decoding: filter.text ?? [], as: UTF8.self)
        jsonPath = filter.json?.path ?? ""
        if let value = filter.json?.value { jsonValue = value }
        if let time = filter.fromTime { fromTime = time }
        if let time = filter.toTime { toTime = time }
        fromOffset = request.fromOffset.rawValue
        toOffset = request.toOffset.rawValue
        isolation = WireIsolation(request.isolation)
        maxHits = Int32(clamping: request.maxHits)
        maxHitBytes = Int32(clamping: request.maxHitBytes)
        maxScanBytes = Int64(request.maxScanBytes)
    }
}

extension SearchOutcome {
    init(_ wire: WireSearchResponse) {
        self.init(
            hits: wire.hits.map { hit in
                RecordHit(
                    record: Record(
                        offset: Offset(hit.record.offset), timestamp: hit.record.timestamp,
                        key: hit.record.key.storedBytes, value: hit.record.value.storedBytes,
                        headers: hit.record.headers.map {
                            RecordHeader(name: $0.name, value: $0.value.storedBytes)
                        }),
                    isTruncated: hit.truncated,
                    valueBytes: hit.hasValueBytes ? Int(hit.valueBytes) : nil)
            }, nextOffset: wire.hasNextOffset ? Offset(wire.nextOffset) : nil,
            endOffset: Offset(wire.endOffset), scannedBytes: wire.scannedBytes,
            remainingBytes: wire.remainingBytes)
    }
}

extension WireDeleteRecordsRequest {
    init(_ request: DeleteRecordsRequest) {
        self.init()
        topic = request.partition.topic
        partition = request.partition.partition
        beforeOffset = request.before?.rawValue ?? -1
        timeoutMs = Int32(clamping: request.timeout.milliseconds)
    }
}

extension WireRecord {
    package init(_ record: Record) {
        self.init()
        offset = record.offset.rawValue
        timestamp = record.timestamp
        if let key = record.key { self.key = WirePayload(stored: key) }
        if let value = record.value { self.value = WirePayload(stored: value) }
        headers = record.headers.map { header in
            var readable = WireHeader()
            readable.name = header.name
            if let value = header.value { readable.value = WirePayload(stored: value) }
            return readable
        }
    }
}

extension WirePayload {
    /// Uses `text` if the bytes are valid UTF-8, and `bytes` otherwise.
    fileprivate init(stored bytes: ByteBuffer) {
        self.init()
        if let text = String(validating: bytes.readableBytesView, as: UTF8.self) {
            form = .text(text)
        } else {
            form = .bytes(Data(bytes.readableBytesView))
        }
    }

    /// `nil` for no payload, and for `json`, whose bytes depend on the encoder.
    package var storedBytes: ByteBuffer? {
        switch form {
        case .text(let text)?: ByteBuffer(string: text)
        case .bytes(let bytes)?: ByteBuffer(bytes: bytes)
        case .json?, nil: nil
        }
    }
}
