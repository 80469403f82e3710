package import Essentials
import NIOCore

extension ServiceCall {
    /// The default number of parts that `performParts` starts at once.
    package static var partsPerBatch: Int { 1_024 }

    /// Responds with the results of `count` parts, in order; on the caller's event loop.
    ///
    /// X4: no event loop serves a long list in one iteration. The client chooses `count`, so the parts run in batches,
    /// and the loop polls its sockets between them.
    ///
    /// - Parameter begin: starts the part with the given index. The parts are cancelled with this call.
    package func performParts<Part>(
        count: Int, batchSize: Int = ServiceCall.partsPerBatch,
        _ begin: @escaping (Int, ServiceCall<Part>) -> Void
    ) where Response == [Result<Part, Failure>] {
        guard count > batchSize else { return startParts(0..<count, begin) }
        Batches(count: count, batchSize: batchSize, for: self, begin: begin).startNext()
    }

    fileprivate func startParts<Part>(
        _ indices: Range<Int>, _ begin: (Int, ServiceCall<Part>) -> Void
    ) where Response == [Result<Part, Failure>] {
        let collector = ResultCollector<Part>(count: indices.count, for: self)
        // Plain loops: this code is not specialized, so `map` and `zip` would look up type metadata for each part.
        var parts: [ServiceCall<Part>] = []
        parts.reserveCapacity(indices.count)
        for slot in 0..<indices.count {
            parts.append(
                ServiceCall<Part>(
                    from: caller, on: eventLoop, deadline: deadline,
                    mayBeForwarded: mayBeForwarded, trace: trace
                ) { collector.record($0, at: slot) })
        }
        whenCancelled { [parts] in for part in parts { part.cancel() } }
        for slot in 0..<indices.count { begin(indices.lowerBound + slot, parts[slot]) }
    }
}

/// The progress of a call that has more parts than one batch.
///
/// `@unchecked Sendable`: used only on the caller's event loop.
private final class Batches<Part: Sendable>: @unchecked Sendable {
    /// No batch starts after this time: each may wait for its own timeout, and clients wait about this long.
    private static var timeout: TimeAmount { .seconds(30) }

    private let count: Int
    private let batchSize: Int
    private let call: ServiceCall<[Result<Part, Failure>]>
    private let begin: (Int, ServiceCall<Part>) -> Void
    private let deadline: NIODeadline
    private var results: [Result<Part, Failure>] = []
    private var messages = ErrorMessageBudget()

    init(
        count: Int, batchSize: Int, for call: ServiceCall<[Result<Part, Failure>]>,
        begin: @escaping (Int, ServiceCall<Part>) -> Void
    ) {
        self.count = count
        self.batchSize = batchSize
        self.call = call
        self.begin = begin
        deadline = call.eventLoop.now + Self.timeout
        results.reserveCapacity(count)
    }

    func startNext() {
        guard !call.isFinished else { return }
        guard results.count < count, call.eventLoop.now < deadline else {
            let failure = Failure(
                .requestTimedOut, "the request took too long; split it into smaller requests")
            results += repeatElement(.failure(failure), count: count - results.count)
            return call.succeed(results)
        }
        let batch: ServiceCall<[Result<Part, Failure>]> = call.chainedCall { self.record($0) }
        batch.startParts(results.count..<min(count, results.count + batchSize), begin)
    }

    private func record(_ batch: [Result<Part, Failure>]) {
        for result in batch {
            results.append(
                result.mapError { failure in
                    var failure = failure
                    failure.message = messages.limit(failure.message)
                    return failure
                })
        }
        call.eventLoop.executeYielding { self.startNext() }
    }
}

/// Collects the results of a call's parts; used only on the caller's event loop.
package final class ResultCollector<Response: Sendable> {
    private let call: ServiceCall<[Result<Response, Failure>]>
    /// A pending part has a placeholder, so that the complete array is the response and needs no conversion.
    private var responses: [Result<Response, Failure>]
    private var pendingCount: Int

    package init(count: Int, for call: ServiceCall<[Result<Response, Failure>]>) {
        self.call = call
        responses = Array(repeating: .failure(Failure(.requestTimedOut, "")), count: count)
        pendingCount = count
        if count == 0 { call.succeed([]) }
    }

    package func record(_ response: Result<Response, Failure>, at index: Int) {
        responses[index] = response
        pendingCount -= 1
        if pendingCount == 0 { call.succeed(responses) }
    }
}
