import BrokerServices
import Essentials
import NIOCore
import NodeCore
import RPC
import Replicas

/// An open `FetchStream` call, which pushes a partition's committed batches as fast as flow control allows.
///
/// It runs one fetch after another. An idle stream sends nothing unless this broker's metadata becomes stale. If the
/// consumer has sent its rack and another replica suits it better, the stream names that replica and ends.
final class FetchStream: @unchecked Sendable {
    // Sendable: all mutable state is confined to the call's event loop.

    private enum Phase {
        /// The next fetch starts once the call is writable.
        case idle
        case fetching(PendingFetch)
        case converting(RecordWorkers.Ticket)
        case closed
    }

    private let call: ServerCall
    private let callLoop: any EventLoop
    private let replica: Replica
    private let maxBytes: Int
    private let status: @Sendable () -> BrokerSessionStatus
    /// `nil` for the compact form.
    private let readable: ReadableFetch?
    /// Returns a redirect to a preferred read replica, if there is one; called on the replica's event loop.
    private let redirection: @Sendable (FetchRecordsRequest) -> FetchOutcome?
    private var nextRedirectCheck = NIODeadline.uptimeNanoseconds(0)
    private var request: FetchRecordsRequest
    private var hasResponded = false
    private var phase = Phase.idle

    private static let redirectCheckInterval = TimeAmount.minutes(5)
    /// How long this replica may take to reach an offset that the consumer has already read elsewhere.
    private static let catchUpTimeout = Duration.milliseconds(500)

    init(
        _ request: FetchRecordsRequest, from replica: Replica, maxBytes: Int, call: ServerCall,
        status: @escaping @Sendable () -> BrokerSessionStatus = { BrokerSessionStatus() },
        readable: ReadableFetch? = nil,
        redirection: @escaping @Sendable (FetchRecordsRequest) -> FetchOutcome? = { _ in nil }
    ) {
        self.call = call
        callLoop = call.eventLoop
        self.replica = replica
        self.maxBytes = maxBytes
        self.status = status
        self.readable = readable
        self.redirection = redirection
        self.request = request
        // The first response does not wait for records, so that the consumer learns the high watermark.
        self.request.minBytes = 0
        if request.minHighWatermark == nil { self.request.maxWait = Self.catchUpTimeout }
    }

    func start() {
        call.onWritable = { self.fetch() }
        call.onCancel = { self.close() }
        fetch()
    }

    private func fetch() {
        guard case .idle = phase, call.isWritable else { return }
        let completion = { @Sendable [self] (result: Result<FetchOutcome, Failure>) in
            callLoop.executeInlineOrEnqueue { self.handleFetchResult(result) }
        }
        let fetch = PendingFetch(
            request, from: replica, maxBytes: maxBytes, waitsForever: hasResponded,
            owner: call.connectionID, brokerStatus: status, completion: completion)
        phase = .fetching(fetch)
        let checksRedirect = callLoop.now >= nextRedirectCheck
        if checksRedirect { nextRedirectCheck = callLoop.now + Self.redirectCheckInterval }
        replica.eventLoop.executeInlineOrEnqueue { [request, redirection] in
            if checksRedirect, let outcome = redirection(request) {
                completion(.success(outcome))
            } else {
                fetch.start()
            }
        }
    }

    private func handleFetchResult(_ result: Result<FetchOutcome, Failure>) {
        guard case .fetching = phase else { return }
        do throws(Failure) {
            let outcome = try result.get()
            guard let readable else {
                return send(outcome.buffers, of: outcome, next: outcome.end)
            }
            phase = .converting(
                readable.convert(
                    outcome, from: request.offset, for: call.connectionID, on: callLoop
                ) { self.handleConversionResult($0, from: outcome) })
        } catch {
            fail(error)
        }
    }

    private func handleConversionResult(
        _ result: Result<ReadableFetch.Response, Failure>, from outcome: FetchOutcome
    ) {
        guard case .converting = phase else { return }
        do throws(Failure) {
            let response = try result.get()
            send([response.message], of: outcome, next: response.next)
        } catch {
            fail(error)
        }
    }

    private func send(_ response: [ByteBuffer], of outcome: FetchOutcome, next: Offset?) {
        request.offset = max(request.offset, next ?? request.offset)
        // P20: the next fetch carries the last epoch read, so a truncation of this replica is detected.
        request.lastFetchedEpoch = outcome.lastEpoch ?? request.lastFetchedEpoch
        request.minHighWatermark = nil
        request.minBytes = 1
        hasResponded = true
        phase = .idle
        call.send(response, holding: outcome.reservation)
        if outcome.preferredReplica != nil {
            close()
            return call.finish()
        }
        // S17: yield, so that a long log cannot monopolize the event loop.
        callLoop.executeYielding { self.fetch() }
    }

    private func close() {
        switch phase {
        case .idle, .closed: break
        case .fetching(let fetch): replica.eventLoop.executeInlineOrEnqueue { fetch.cancel() }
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
