package import Access
package import Essentials
import Synchronization

/// Tracks client usage of this broker across all protocols, and computes quota throttle times.
package final class ClientQuotaManager: Sendable {
    private let authorizer: Authorizer
    // A lock, because a client's connections live on any event loop.
    private let ledger = Mutex(QuotaLedger())

    init(_ authorizer: Authorizer) { self.authorizer = authorizer }

    /// Returns the throttle for the caller's next request of this kind, if any.
    package func throttle(_ kind: QuotaKind, of caller: Caller) -> Throttle? {
        withLedger { ledger, image, now in
            ledger.throttle(kind, of: caller.name, in: image, now: now)
        }
    }

    /// Charges a request and, for a produce request, its size.
    ///
    /// - Returns: whether the caller has a quota on request time, so that `charge(time:of:)` is needed too.
    package func charge(_ kind: QuotaKind, requestBytes: Int, of caller: Caller) -> Bool {
        withLedger { ledger, image, now in
            ledger.charge(1, .requests, to: caller.name, in: image, now: now)
            if kind == .produce {
                ledger.charge(requestBytes, kind, to: caller.name, in: image, now: now)
            }
            return image.quota(.requestTime, for: caller.name) != nil
        }
    }

    /// Charges the time that the connection's event loop took to decode and start a request.
    package func charge(time: Duration, of caller: Caller) {
        withLedger { ledger, image, now in
            ledger.charge(Int(time.nanoseconds), .requestTime, to: caller.name, in: image, now: now)
        }
    }

    /// Charges partitions that were created or deleted.
    package func charge(mutations: Int, of caller: Caller) {
        guard mutations > 0, !caller.isNode else { return }
        withLedger { ledger, image, now in
            ledger.charge(mutations, .mutations, to: caller.name, in: image, now: now)
        }
    }

    /// - Throws: `THROTTLING_QUOTA_EXCEEDED` if the caller has to wait before it creates or deletes partitions.
    package func checkMutationQuota(of caller: Caller) throws(Failure) {
        guard let throttle = throttle(.mutations, of: caller) else { return }
        throw Failure(.throttlingQuotaExceeded, "this client has to wait \(throttle)")
    }

    /// Charges a new connection to its IP address, or returns `false` if it exceeds the quota.
    package func admitConnection(from host: String) -> Bool {
        withLedger { ledger, image, now in ledger.admitConnection(from: host, in: image, now: now) }
    }

    /// Charges fetched bytes, and returns the throttle for the next fetch.
    package func charge(fetchedBytes: Int, of caller: Caller) -> Throttle? {
        withLedger { ledger, image, now in
            ledger.charge(fetchedBytes, .fetch, to: caller.name, in: image, now: now)
            return ledger.throttle(.fetch, of: caller.name, in: image, now: now)
        }
    }

    /// All recently active clients.
    var clients: [(name: ClientName, totals: QuotaLedger.Totals, throttle: Throttle?)] {
        let (ledger, image, now) = withLedger { ($0, $1, $2) }
        return ledger.totals.map { name, totals in
            (
                name, totals,
                ledger.throttle(.produce, of: name, in: image, now: now)
                    ?? ledger.throttle(.fetch, of: name, in: image, now: now)
            )
        }
    }

    private func withLedger<Value: Sendable>(
        _ body: (inout QuotaLedger, AccessImage, MonotonicTime) -> Value
    ) -> Value {
        let (image, now) = (authorizer.image ?? AccessImage(), SystemClock.now)
        return ledger.withLock { body(&$0, image, now) }
    }
}

extension Caller {
    fileprivate var name: ClientName { ClientName(user: principal.name, id: clientID ?? "") }
}

extension QuotaKey {
    /// The quota's owner as a resource of the audit log.
    package var auditName: String {
        if !ip.isEmpty { return "ip:" + ip.truncated }
        return user.isEmpty ? "client:" + clientID.truncated : ChangeAudit.user(user)
    }
}
