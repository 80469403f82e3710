import BrokerServices
import Essentials
import NIOCore
import NodeCore
import RPC
import Replicas

/// One open `FetchStream`: pushes a partition's committed batches as they arrive, as fast as the
/// reader's flow-control window allows.
///
/// It is one fetch after the other. While there is nothing to push, the reader hears only if no controller confirms
/// this broker any more. It ends by naming another replica if the reader has told its rack, and that one suits it better.
final class FetchStream: @unchecked Sendable {
    // Sendable: everything but the constants is touched on the call's loop only.

    private enum Phase {
        /// Nothing is under way: the next fetch begins once the reader takes more.
        case idle
        case fetching(PendingFetch)
        /// What was read is made readable.
        case converting(RecordWorkers.Ticket)
        case closed
    }

    private let call: ServerCall
    private let callLoop: any EventLoop
    private let replica: Replica
    private let maxBytes: Int
    private let standing: @Sendable () -> BrokerStanding
    /// Makes the answers for readers of the readable form; `nil` for those of the compact one.
    private let readable: ReadableFetch?
    /// Names another replica in place of records, or nobody; called on the replica's loop.
    private let redirection: @Sendable (FetchRecordsRequest) -> FetchOutcome?
    /// When to ask for another replica again: there may be one by then.
    private var nextQuestion = NIODeadline.uptimeNanoseconds(0)
    /// The next fetch.
    private var request: FetchRecordsRequest
    private var hasAnswered = false
    private var phase = Phase.idle

    private static let questionInterval = TimeAmount.minutes(5)
    /// How long a replica may take to hear of what the reader has read elsewhere.
    private static let patience = Duration.milliseconds(500)

    init(
        _ request: FetchRecordsRequest, from replica: Replica, maxBytes: Int, call: ServerCall,
        standing: @escaping @Sendable () -> BrokerStanding = { BrokerStanding() },
        readable: ReadableFetch? = nil,
        redirection: @escaping @Sendable (FetchRecordsRequest) -> FetchOutcome? = { _ in nil }
    ) {
        self.call = call
        callLoop = call.eventLoop
        self.replica = replica
        self.maxBytes = maxBytes
        self.standing = standing
        self.readable = readable
        self.redirection = redirection
        self.request = request
        // The first answer waits for no records, so that the reader learns the high watermark.
        self.request.minBytes = 0
        if request.minHighWatermark == nil { self.request.maxWait = Self.patience }
    }

    func start() {
        call.onWritable = { self.fetch() }
        call.onCancel = { self.close() }
        fetch()
    }

    private func fetch() {
        guard case .idle = phase, call.isWritable else { return }
        let completion = { @Sendable [self] (result: Result<FetchOutcome, Failure>) in
            callLoop.runNow { self.fetched(result) }
        }
        let fetch = PendingFetch(
            request, from: replica, maxBytes: maxBytes, waitsForever: hasAnswered,
            owner: call.connectionID, standing: standing, completion: completion)
        phase = .fetching(fetch)
        let asks = callLoop.now >= nextQuestion
        if asks { nextQuestion = callLoop.now + Self.questionInterval }
        replica.eventLoop.runNow { [request, redirection] in
            if asks, let outcome = redirection(request) {
                completion(.success(outcome))
            } else {
                fetch.start()
            }
        }
    }

    private func fetched(_ result: Result<FetchOutcome, Failure>) {
        guard case .fetching = phase else { return }
        do throws(Failure) {
            let outcome = try result.get()
            guard let readable else {
                return send(outcome.pieces, of: outcome, next: outcome.end)
            }
            phase = .converting(
                readable.convert(
                    outcome, from: request.offset, for: call.connectionID, on: callLoop
                ) { self.converted($0, from: outcome) })
        } catch {
            fail(error)
        }
    }

    private func converted(
        _ result: Result<ReadableFetch.Answer, Failure>, from outcome: FetchOutcome
    ) {
        guard case .converting = phase else { return }
        do throws(Failure) {
            let answer = try result.get()
            send([answer.message], of: outcome, next: answer.next)
        } catch {
            fail(error)
        }
    }

    private func send(_ answer: [ByteBuffer], of outcome: FetchOutcome, next: Offset?) {
        request.offset = max(request.offset, next ?? request.offset)
        // A follower may yet have to give up what was read here.
        request.lastReadEpoch = outcome.lastEpoch ?? request.lastReadEpoch
        request.minHighWatermark = nil
        request.minBytes = 1
        hasAnswered = true
        phase = .idle
        call.send(answer, holding: outcome.share)
        if outcome.preferredReplica != nil {
            close()
            return call.finish()
        }
        // The next fetch comes in a later turn of the loop: one long log must not hold it.
        callLoop.executeYielding { self.fetch() }
    }

    private func close() {
        switch phase {
        case .idle, .closed: break
        case .fetching(let fetch): replica.eventLoop.runNow { fetch.cancel() }
        case .converting(let ticket): ticket.cancel()
        }
        phase = .closed
        call.onWritable = nil
        call.onCancel = nil
    }

    private func fail(_ error: Failure) {
        close()
        call.fail(error)
    }
}
