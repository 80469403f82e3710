import BrokerServices
import DataProtos
import Essentials
import NIOCore
import NodeCore
import RPC
import Records
import Replicas
import Storage

/// Handles `millrace.v1.Broker/Fetch` and `FetchStream`.
///
/// A response has either the stored record batches (the *compact form*) or decoded records (the *readable form*).
struct FetchHandler: Sendable {
    let partitions: PartitionService

    func register(in router: inout Router) {
        router.serve(MethodPath.fetch) { call throws(Failure) in
            fetch(try call.decode(WireFetchRequest.self), for: call)
        }
        router.serve(MethodPath.fetchStream, streaming: true) { call throws(Failure) in
            let wire = try call.decode(WireFetchRequest.self)
            let request = FetchRecordsRequest(wire)
            let replica = try partitions.replica(for: request, of: call.caller)
            let maxBytes = partitions.maxResponseBytes(requested: request.maxBytes)
            let connection = call.connectionID
            FetchStream(
                request, from: replica, maxBytes: maxBytes, call: call,
                status: partitions.brokerStatus,
                readable: wire.decodeRecords || call.encoding == .json
                    ? readable(for: call, maxBytes: maxBytes) : nil
            ) { partitions.redirection(of: $0, from: replica, for: connection) }
            .start()
        }
    }

    private func fetch(_ wire: WireFetchRequest, for call: ServerCall) {
        let request = FetchRecordsRequest(wire)
        guard wire.decodeRecords || call.encoding == .json else {
            return partitions.perform(
                request,
                call.forService { result in
                    call.end(with: result) {
                        call.idleTime = $0.idleTime ?? .zero
                        call.respond($0.buffers, holding: $0.reservation)
                    }
                })
        }
        // JSON clients do not route by leader, so the fetch may be forwarded, in the compact form.
        partitions.perform(
            request,
            call.forService(mayBeForwarded: true) { result in
                call.end(with: result) { convert($0, to: request, for: call) }
            })
    }

    private func convert(
        _ outcome: FetchOutcome, to request: FetchRecordsRequest, for call: ServerCall
    ) {
        // A forwarded fetch does not report its wait time, so assume the maximum.
        call.idleTime = outcome.idleTime ?? request.maxWait
        let maxBytes = partitions.maxResponseBytes(requested: request.maxBytes)
        let ticket = readable(for: call, maxBytes: maxBytes).convert(
            outcome, from: request.offset, for: call.connectionID, on: call.eventLoop
        ) { result in
            call.end(with: result) { call.respond(encoded: $0.message) }
        }
        call.onCancel = { ticket.cancel() }
    }

    private func readable(for call: ServerCall, maxBytes: Int) -> ReadableFetch {
        ReadableFetch(
            workers: partitions.replicas.environment.workers, encoding: call.encoding,
            maxBytes: maxBytes)
    }
}

extension FetchRecordsRequest {
    init(_ wire: WireFetchRequest) {
        self.init(
            partition: PartitionName(topic: wire.topic, partition: wire.partition),
            offset: Offset(wire.offset), minBytes: max(1, Int(wire.minBytes)),
            maxBytes: wire.maxBytes > 0 ? Int(wire.maxBytes) : nil,
            maxWait: .milliseconds(max(0, wire.maxWaitMs)),
            currentLeaderEpoch: wire.hasCurrentLeaderEpoch
                ? LeaderEpoch(wire.currentLeaderEpoch) : nil,
            lastFetchedEpoch: wire.hasLastFetchedEpoch && wire.lastFetchedEpoch >= 0
                ? LeaderEpoch(wire.lastFetchedEpoch) : nil,
            isolation: ReadIsolation(wire.isolation), rack: wire.rack,
            fromReplica: wire.fromReplica,
            minHighWatermark: wire.hasMinHighWatermark ? Offset(wire.minHighWatermark) : nil)
    }
}

extension FetchOutcome {
    /// The encoded compact `FetchResponse`: a short header, then the batches without a copy.
    var buffers: [ByteBuffer] {
        var head = ByteBuffer()
        head.reserveCapacity(48)
        head.writeProtobufField(1, varint: highWatermark.rawValue)
        head.writeProtobufField(2, varint: logStartOffset.rawValue)
        head.writeProtobufField(3, varint: Int64(leaderEpoch.rawValue))
        if let end = lastStableOffset { head.writeProtobufField(5, varint: end.rawValue) }
        for transaction in aborted {
            var message = ByteBuffer()
            message.writeProtobufField(1, varint: transaction.producerID)
            message.writeProtobufField(2, varint: transaction.firstOffset.rawValue)
            message.writeProtobufField(3, varint: transaction.lastOffset.rawValue)
            head.writeProtobufHead(6, length: message.readableBytes)
            head.writeBuffer(&message)
        }
        if stalenessMilliseconds > 0 {
            head.writeProtobufField(8, varint: stalenessMilliseconds)
        }
        if let replica = preferredReplica {
            head.writeProtobufField(9, varint: Int64(replica.rawValue))
        }
        guard batches.readableBytes > 0 else { return [head] }
        head.writeProtobufHead(15, length: batches.readableBytes)
        return [head, batches]
    }
}
