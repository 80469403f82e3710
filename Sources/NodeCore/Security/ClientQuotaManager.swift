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
    package func count(_ kind: QuotaKind, requestBytes: Int, of caller: Caller) {
        withLedger { ledger, image, now in
            ledger.charge(1, .requests, to: caller.name, in: image, now: now)
            if kind == .produce {
                ledger.charge(requestBytes, kind, to: caller.name, in: image, now: now)
            }
        }
    }

    /// Charges fetched bytes, and returns the throttle for the next fetch.
    package func count(fetchedBytes: Int, of caller: Caller) -> Throttle? {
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
