package import Essentials
package import NIOCore

/// Ends calls whose credential or permissions were revoked (X7: nothing is delivered after a revocation).
extension ServerCall {
    /// Checks `grants` now, before each message of the response, and periodically while the call is open.
    ///
    /// The call may be closed when this returns.
    package func watch(_ grants: any RevocableGrants) {
        caller.grants = grants
        if !endIfRevoked() { connection.scheduleRevocationCheck() }
    }

    /// Fails the call if its grants were revoked, and returns whether it did.
    func endIfRevoked(isResponding: Bool = false) -> Bool {
        guard let failure = caller.grants?.revocation(isResponding: isResponding) else {
            return false
        }
        let onCancel = onCancel
        wasRevoked = true
        fail(failure)
        // Asynchronously, because the handler may be sending right now.
        eventLoop.assumeIsolated().execute { onCancel?() }
        return true
    }
}

extension ServerConnection {
    fileprivate func scheduleRevocationCheck() {
        guard !isRevocationCheckScheduled else { return }
        isRevocationCheckScheduled = true
        eventLoop.scheduleTask(deadline: eventLoop.nextRevocationCheck) { [weak self] in
            guard let self else { return }
            self.isRevocationCheckScheduled = false
            for call in self.transport?.calls ?? []
            where !call.isClosed && call.caller.grants != nil {
                if !call.endIfRevoked() { self.scheduleRevocationCheck() }
            }
        }
    }
}

extension EventLoop {
    /// When connections next check their open requests for revocations: four times a second.
    ///
    /// All connections use the same instants, so that an idle event loop wakes up once for all of them.
    package var nextRevocationCheck: NIODeadline {
        let interval: UInt64 = 250_000_000
        return .uptimeNanoseconds((now.uptimeNanoseconds / interval + 1) * interval)
    }
}
