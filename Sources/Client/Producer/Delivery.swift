import Essentials
import NIOCore
import RPC
import Records

/// The producer's state for one partition: its unacknowledged batches and in-flight requests.
///
/// The normal phase is *sending*. After a failure it is *waiting*, and possibly *refreshing*, until the oldest batch is
/// retried.
final class Delivery: @unchecked Sendable {
    // Sendable: confined to the client's event loop.

    struct Batch {
        /// The encoded and compressed batch, which is resent unchanged unless its sequence changes.
        var bytes: ByteBuffer
        /// The sequence that is currently written in `bytes`.
        var number: BatchNumber?
        let accountedBytes: Int
        let generation: Int
        let completions: [(position: Int, completion: Accumulator.Completion)]
    }

    enum Phase {
        case sending
        /// Backing off after a failure.
        case waiting(Scheduled<Void>)
        /// Waiting for a metadata refresh before the retry.
        case refreshing
    }

    let lane: Accumulator.Lane
    let topic: String
    var partition: Int32 { lane.partition }
    var window = SendWindow<Batch>()

    private(set) var phase = Phase.sending
    /// Incremented with each phase, so that callbacks of earlier phases are ignored.
    private(set) var phaseNumber = 0

    /// The in-flight requests, by their id in `window`.
    var calls: [Int: (token: CallToken, sentAt: NIODeadline)] = [:]
    /// The leader that the in-flight requests were sent to.
    var leader: (address: BrokerAddress, epoch: LeaderEpoch)?
    /// The error to back off for once no request is in flight.
    var trouble: Failure?
    /// The number of failures since the last success, and the latest one.
    var failures: (count: Int, last: Failure)?
    /// When brokers first reported the topic as unknown.
    var unknownSince: NIODeadline?
    /// The last capacity that was set in the accumulator.
    var told: (capacity: Accumulator.Room, isSlow: Bool) = (.anything, false)

    init(lane: Accumulator.Lane, topic: String) {
        self.lane = lane
        self.topic = topic
    }

    func add(_ batches: [Accumulator.Batch], compression: Records.Compression, isNumbered: Bool) {
        // The accumulator has blocked the partition until its capacity is set again.
        told.capacity = .nothing
        let entries = batches.map { batch in
            SendWindow.Entry(
                Batch(
                    bytes: RecordBatches.compressing(batch.encoded, with: compression),
                    accountedBytes: batch.bytes, generation: batch.generation,
                    completions: batch.completions),
                recordCount: batch.recordCount, byteCount: batch.bytes, createdAt: batch.createdAt)
        }
        window.append(entries, isNumbered: isNumbered)
    }

    /// Writes the sequences that `window` has assigned into the batch headers, where they have changed.
    ///
    /// - Parameter transactionEpoch: The producer epoch, if the batches are transactional.
    func number(_ batches: Range<Int>, producerID: Int64, transactionEpoch: Int16?) {
        for index in batches {
            let number = window.entries[index].number
            guard number != window.entries[index].batch.number else { continue }
            window.entries[index].batch.number = number
            RecordBatches.number(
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
        phaseNumber += 1
        return phaseNumber
    }

    /// Cancels the in-flight requests, whose batches may still be written.
    func giveUpCalls() {
        let given = calls
        calls = [:]
        window.giveUpRequests()
        for call in given.values { call.token.cancel() }
    }

    /// Returns whether the sticky partitioner should avoid this partition.
    func isSlow(now: NIODeadline) -> Bool {
        failures != nil && !window.isEmpty || hasSilentCall(now: now)
    }

    /// Returns whether a request has been in flight for more than a second.
    func hasSilentCall(now: NIODeadline) -> Bool {
        calls.values.contains { $0.sentAt < now - .seconds(1) }
    }
}
