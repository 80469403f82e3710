import BrokerServices
import DataProtos
import Essentials
import NIOCore
import RPC
import Records
import Replicas

/// Encodes fetch responses in the readable form, off the event loops because the decompressed size is unknown.
struct ReadableFetch: Sendable {
    struct Response: Sendable {
        var message: ByteBuffer
        /// The next offset to fetch, past any skipped records; `nil` if nothing was read.
        var next: Offset?
    }

    let workers: RecordWorkers
    let encoding: PayloadEncoding
    let maxBytes: Int

    /// - Parameter completion: called on `eventLoop`, unless the work is cancelled or the broker stops.
    func convert(
        _ outcome: FetchOutcome, from offset: Offset, for connection: ObjectIdentifier,
        on eventLoop: any EventLoop,
        completion: @escaping @Sendable (Result<Response, Failure>) -> Void
    ) -> RecordWorkers.Ticket {
        workers.perform(
            for: connection, maxBytes: Compression.maxDecompressedBytes, on: eventLoop
        ) {
            Result { () throws(Failure) in try encode(outcome, from: offset) }
        } then: { result in
            if let result { completion(result) }
        }
    }

    private func encode(
        _ outcome: FetchOutcome, from offset: Offset
    ) throws(Failure) -> Response {
        var response = WireFetchResponse()
        response.highWatermark = outcome.highWatermark.rawValue
        response.logStartOffset = outcome.logStartOffset.rawValue
        response.leaderEpoch = outcome.leaderEpoch.rawValue
        if let end = outcome.lastStableOffset { response.lastStableOffset = end.rawValue }
        response.stalenessMs = outcome.stalenessMilliseconds
        if let replica = outcome.preferredReplica {
            response.preferredReadReplica = replica.rawValue
        }
        let next: Offset?
        (response.records, next) = try ReadableRecords.page(
            in: outcome.batches, from: offset, maxBytes: min(maxBytes, ReadableRecords.maxBytes),
            leavingOut: outcome.abortedRecords)
        if let next { response.nextOffset = next.rawValue }
        return Response(message: try encoding.encode(response), next: next)
    }
}
