import BrokerServices
import DataProtos
import Essentials
import Metadata
import NIOCore
import NodeCore
import RPC
import Replicas

/// Handles `millrace.v1.Broker/Produce`.
///
/// Record batches (the compact form) must be sent to the partition leader, and are not copied. Individual records (the
/// readable form) are batched here and forwarded to their leaders.
struct ProduceHandler: Sendable {
    let partitions: PartitionService
    let partitioner = StickyPartitioner()

    func register(in router: inout Router) {
        router.serve(MethodPath.produce, maxRequestBytes: .max) { call throws(Failure) in
            call.markAsProduce()
            if call.encoding == .protobuf, let request = ProduceRequestView(compact: call.request) {
                try append(request, for: call)
            } else {
                convert(call)
            }
        }
    }

    /// Decodes and batches a request that may be in the readable form, off the event loop because it may be large.
    private func convert(_ call: ServerCall) {
        let bytes = call.request
        let encoding = call.encoding
        let image = partitions.metadata.current
        let ticket = partitions.replicas.environment.workers.perform(
            for: call.connectionID, maxBytes: ReadableRecords.peakMemory(forRequestOf: bytes),
            on: call.eventLoop
        ) { [partitioner, partitions, caller = call.caller] in
            Result { () throws(Failure) -> (ProduceRequestView, [ReadableRecords.PartitionBatch]) in
                var request =
                    switch encoding {
                    case .json: try ProduceRequestView(json: bytes)
                    case .protobuf: try ProduceRequestView(protobuf: bytes)
                    }
                guard request.recordBatches.readableBytes == 0 else {
                    guard request.records.isEmpty else {
                        throw Failure(
                            .invalidRequest,
                            "a request may have `records` or `record_batches`, not both")
                    }
                    return (request, [])
                }
                // X8: authorize first, so that no error reveals whether the topic exists.
                try partitions.authorize(ProduceRequest.self, on: request.topic, of: caller)
                let groups = try ReadableRecords.batches(
                    of: request, image: image, partitioner: partitioner)
                request.records = []
                return (request, groups)
            }
        } then: { result in
            guard let result else { return }
            call.end(with: result) { converted throws(Failure) in
                let (request, groups) = converted
                if groups.isEmpty {
                    try append(request, for: call)
                } else {
                    try append(groups, of: request, for: call)
                }
            }
        }
        call.onCancel = { ticket.cancel() }
    }

    /// Appends the compact form, which fails unless this broker is the leader.
    private func append(_ request: ProduceRequestView, for call: ServerCall) throws(Failure) {
        guard let partition = request.partition else {
            throw Failure(.invalidRequest, "`record_batches` requires a `partition`")
        }
        let acks = request.acks
        partitions.perform(
            request.request(request.recordBatches, to: partition, on: try request.appendOptions()),
            call.forService { result in
                call.end(with: result) { outcome in
                    call.respond(
                        WireProduceResponse([WireProduceResult(partition, outcome, acks: acks)]))
                }
            })
    }

    /// Appends the readable form: one batch per partition, forwarded if necessary.
    private func append(
        _ groups: [ReadableRecords.PartitionBatch], of request: ProduceRequestView,
        for call: ServerCall
    ) throws(Failure) {
        let options = try request.appendOptions()
        partitions.performAll(
            groups.map { request.request($0.batch, to: $0.partition, on: options) },
            // Start all at once, so that later calls cannot overtake them; each is for a different partition.
            batchSize: .max,
            call.forService(mayBeForwarded: true) { result in
                call.end(with: result) { outcomes throws(Failure) in
                    call.respond(try Self.response(outcomes, to: groups, acks: request.acks))
                }
            })
    }

    /// - Throws: the first error, if no partition was written.
    private static func response(
        _ outcomes: [Result<ProduceOutcome, Failure>], to groups: [ReadableRecords.PartitionBatch],
        acks: Acknowledgement
    ) throws(Failure) -> WireProduceResponse {
        var firstError: Failure?
        var hasWritten = false
        let results = zip(groups, outcomes).map { group, result in
            switch result {
            case .success(let outcome):
                hasWritten = true
                return WireProduceResult(group.partition, outcome, acks: acks)
            case .failure(let error):
                firstError = firstError ?? error
                var failed = WireProduceResult()
                failed.partition = group.partition
                failed.error = (error.code ?? .unknownServerError).name
                failed.message = error.message
                return failed
            }
        }
        if let firstError, !hasWritten { throw firstError }
        return WireProduceResponse(results)
    }
}

extension ProduceRequestView {
    fileprivate func request(_ batches: ByteBuffer, to partition: Int32, on options: AppendOptions)
        -> ProduceRequest
    {
        ProduceRequest(
            partition: PartitionName(topic: topic, partition: partition), batches: batches,
            acks: acks,
            timeout: timeoutMilliseconds > 0
                ? .milliseconds(timeoutMilliseconds) : ProduceRequest.defaultTimeout,
            options: options)
    }
}

extension WireProduceResult {
    fileprivate init(_ partition: Int32, _ outcome: ProduceOutcome, acks: Acknowledgement) {
        self.init()
        self.partition = partition
        if acks != .none { baseOffset = outcome.baseOffset.rawValue }
        if let time = outcome.appendTime { timestamp = time }
        count = Int32(outcome.count)
    }
}

extension WireProduceResponse {
    fileprivate init(_ results: [WireProduceResult]) {
        self.init()
        self.results = results
    }
}
