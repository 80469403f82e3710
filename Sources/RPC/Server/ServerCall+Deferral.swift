import Essentials
import NIOCore

/// Defers a call whose authentication is rate limited (X10: attempts queue behind failed ones from the same address).
extension ServerCall {
    /// The request body received meanwhile; it counts against the memory budget, and its flow-control window is
    /// withheld.
    final class Deferred {
        /// The response if the call can't be held any longer.
        fileprivate let failure: Failure
        fileprivate var body: [UInt8] = []
        var isComplete = false

        fileprivate init(_ failure: Failure) { self.failure = failure }
    }

    /// The maximum number of deferred calls per connection; each retries its authentication until it is let through.
    private static let maxDeferredCalls = 16

    /// Fails the call, or restarts it later if the failure has a retry delay.
    func failOrDefer(_ failure: Failure, _ head: RequestHead) {
        guard let delay = failure.retryDelayMilliseconds,
            connection.deferredCalls < Self.maxDeferredCalls
        else { return fail(failure) }
        // A call that stays open counts as admitted, so never defer one that a user could not make, such as a node's.
        let user = caller.authenticated(as: caller.principal, by: .token(end: .max))
        do throws(Failure) {
            try connection.authenticator?.admit(user, to: path)
        } catch {
            return fail(error)
        }
        connection.deferredCalls += 1
        deferred = Deferred(failure)
        eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(Int64(delay))) {
            self.endDeferral { self.begin(head) }
        }
    }

    /// Returns whether the bytes are kept; if there is no space for them, the call has failed.
    func keepWhileDeferred(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let deferred, !isClosed else { return false }
        guard deferred.body.count + bytes.count <= connection.limits.connectionWindow,
            admitBody(bytes.count)
        else {
            endDeferral { fail(deferred.failure) }
            return false
        }
        // The call is waiting for this node, so it is not stalled.
        heldMemory.progress = nil
        deferred.body += bytes
        return true
    }

    /// Frees what has arrived for a call that has closed, and returns it to the connection's window.
    func discardDeferredBody() {
        guard let deferred else { return }
        connection.received(deferred.body.count)
        deferred.body = []
    }

    /// Runs `next`, which may defer the call again, and then delivers what has arrived.
    private func endDeferral(_ next: () -> Void) {
        guard let previous = deferred.take() else { return }
        connection.deferredCalls -= 1
        if !isClosed { next() }
        if let deferred {
            (deferred.body, deferred.isComplete) = (previous.body, previous.isComplete)
            return
        }
        releaseBody()
        if !previous.body.isEmpty { previous.body.withUnsafeBytes { received($0) } }
        if previous.isComplete { receivedEnd() }
    }
}
