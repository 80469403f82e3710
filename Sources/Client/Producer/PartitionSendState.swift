import Essentials
import NIOCore
import RPC
import Records

/// The producer's state for one partition: its unacknowledged batches and in-flight requests.
///
/// The normal phase is *sending*. After a failure it is *waiting*, and possibly *refreshing*, until the oldest batch is
/// retried.
final class PartitionSendState: @unchecked Sendable {
    // Sendable: confined to the client's event loop.

    struct Batch {
        /// The encoded and compressed batch, which is resent unchanged unless its sequence changes.
        var bytes: ByteBuffer
        /// The sequence that is currently written in `bytes`.
        var sequence: EpochSequence?
        let accountedBytes: Int
        let generation: Int
        let completions: [(position: Int, completion: RecordAccumulator.Completion)]
    }

    enum Phase {
        case sending
        /// Backing off after a failure.
        case waiting(Scheduled<Void>)
        /// Waiting for a metadata refresh before the retry.
        case refreshing
    }

    let queueID: RecordAccumulator.QueueID
    let topic: String
    var partition: Int32 { queueID.partition }
    var window = InFlightBatches<Batch>()

    private(set) var phase = Phase.sending
    /// Incremented with each phase, so that callbacks of earlier phases are ignored.
    private(set) var generation = 0

    /// The in-flight requests, by their id in `window`.
    var inFlight: [Int: (token: CallToken, sentAt: NIODeadline)] = [:]
    /// The leader that the in-flight requests were sent to.
    var leader: (address: BrokerAddress, epoch: LeaderEpoch)?
    /// The error to back off for once no request is in flight.
    var pendingError: Failure?
    /// The number of failures since the last success, and the latest one.
    var failures: (count: Int, last: Failure)?
    /// When brokers first reported the topic as unknown.
    var unknownSince: NIODeadline?
    /// The last capacity that was set in the accumulator.
    var lastCapacity: (capacity: RecordAccumulator.SendCapacity, isSlow: Bool) = (.anyBatch, false)

    init(queueID: RecordAccumulator.QueueID, topic: String) {
        self.queueID = queueID
        self.topic = topic
    }

    func add(
        _ batches: [RecordAccumulator.Batch], compression: Records.Compression, isIdempotent: Bool
    ) {
        // The accumulator has blocked the partition until its capacity is set again.
        lastCapacity.capacity = .blocked
        let entries = batches.map { batch in
            InFlightBatches.Entry(
                Batch(
                    bytes: RecordBatches.compressing(batch.encoded, with: compression),
                    accountedBytes: batch.bytes, generation: batch.generation,
                    completions: batch.completions),
                recordCount: batch.recordCount, byteCount: batch.bytes, createdAt: batch.createdAt)
        }
        window.append(entries, isIdempotent: isIdempotent)
    }

    /// Writes the sequences that `window` has assigned into the batch headers, where they have changed.
    ///
    /// - Parameter transactionEpoch: The producer epoch, if the batches are transactional.
    func writeSequences(_ batches: Range<Int>, producerID: Int64, transactionEpoch: Int16?) {
        for index in batches {
            let number = window.entries[index].sequence
            guard number != window.entries[index].batch.sequence else { continue }
            window.entries[index].batch.sequence = number
            RecordBatches.setProducerState(
                &window.entries[index].batch.bytes, producerID: number == nil ? -1 : producerID,
                producerEpoch: transactionEpoch ?? number?.epoch ?? -1,
                baseSequence: number?.sequence ?? -1,
                isTransactional: transactionEpoch != nil)
        }
    }

    /// Enters a new phase and returns its number.
    @discardableResult
    func begin(_ next: Phase) -> Int {
        if case .waiting(let timer) = phase { timer.cancel() }
        phase = next
        generation += 1
        return generation
    }

    /// Cancels the in-flight requests, whose batches may still be written.
    func cancelRequests() {
        let pending = inFlight
        inFlight = [:]
        window.abandonRequests()
        for call in pending.values { call.token.cancel() }
    }

    /// Returns whether the sticky partitioner should avoid this partition.
    func isSlow(now: NIODeadline) -> Bool {
        failures != nil && !window.isEmpty || hasOverdueRequest(now: now)
    }

    /// Returns whether a request has been in flight for more than a second.
    func hasOverdueRequest(now: NIODeadline) -> Bool {
        inFlight.values.contains { $0.sentAt < now - .seconds(1) }
    }
}
