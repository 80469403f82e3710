internal import Essentials
internal import NIOCore

/// Holds a call whose authentication is queued behind failed attempts from the same address (X10).
extension ServerCall {
    /// What arrives of the request meanwhile; it is not parsed, and its flow-control window is not returned.
    final class Deferred {
        /// The response if the call can't be held any longer.
        fileprivate let failure: Failure
        fileprivate var body: [UInt8] = []
        var isComplete = false

        fileprivate init(_ failure: Failure) { self.failure = failure }
    }

    /// What the deferred calls of one connection may hold; the number of such connections is limited by the queue.
    private static let maxDeferredBytes = 64 << 10
    /// What a call counts as without its body.
    private static let callBytes = 4 << 10

    /// Fails the call, or begins it again later if the failure asks for that.
    func failOrDefer(_ failure: Failure, _ head: RequestHead) {
        guard let delay = failure.retryDelayMilliseconds,
            connection.deferredBytes + Self.callBytes <= Self.maxDeferredBytes
        else { return fail(failure) }
        // A call that stays open counts as admitted, so hold none that a user could not make, such as those of nodes.
        let user = caller.known(as: caller.principal, by: .token(end: .max))
        do throws(Failure) {
            try connection.callers?.admit(user, to: path)
        } catch {
            return fail(error)
        }
        connection.deferredBytes += Self.callBytes
        deferred = Deferred(failure)
        eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(Int64(delay))) {
            self.endDeferral { self.begin(head) }
        }
    }

    /// Returns whether the bytes are kept; if there is no space for them, the call has failed.
    func keepWhileDeferred(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let deferred else { return false }
        guard connection.deferredBytes + bytes.count <= Self.maxDeferredBytes else {
            endDeferral { fail(deferred.failure) }
            return false
        }
        connection.deferredBytes += bytes.count
        deferred.body += bytes
        return true
    }

    /// Runs `next`, which may defer the call again, and then delivers what has arrived.
    private func endDeferral(_ next: () -> Void) {
        guard let held = deferred.take() else { return }
        connection.deferredBytes -= Self.callBytes + held.body.count
        if !isClosed { next() }
        if !held.body.isEmpty { held.body.withUnsafeBytes { received($0) } }
        if held.isComplete { receivedEnd() }
    }
}
