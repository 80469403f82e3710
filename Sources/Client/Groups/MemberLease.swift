import NIOCore

/// The time for which a member may consume its partitions without contact with its coordinator.
///
/// The coordinator reassigns a member's partitions after a session timeout without contact. The member counts from when
/// it *sent* the last acknowledged message, so its lease expires before another member starts (M7).
struct MemberLease: Equatable {
    var sessionTimeout: Duration
    /// When the last acknowledged message was sent; `nil` if there is no lease.
    private var lastContact: NIODeadline?
    /// Whether the stream broke unexpectedly, so that the coordinator may already have removed the member.
    private var isSuspended = false

    init(sessionTimeout: Duration) {
        self.sessionTimeout = sessionTimeout
    }

    /// Starts or resumes the lease after the response to a join request that was sent at `time`.
    mutating func joined(at time: NIODeadline) {
        lastContact = max(lastContact ?? time, time)
        isSuspended = false
    }

    /// Extends the lease after the response to a message that was sent at `time`, while the stream was open.
    mutating func renew(at time: NIODeadline) {
        if let lastContact, !isSuspended { self.lastContact = max(lastContact, time) }
    }

    /// Suspends record delivery until the member has rejoined.
    mutating func suspend() { isSuspended = true }

    mutating func end() {
        lastContact = nil
        isSuspended = false
    }

    /// The end of the lease, with a 10% margin for clock drift and for notifying the application.
    private var expiry: NIODeadline? {
        if BrokenRule.readWithoutLease.isEnabled, lastContact != nil { return .distantFuture }
        return lastContact.map { $0 + .init(sessionTimeout * 9 / 10) }
    }

    /// Records may be delivered until this time.
    var validUntil: NIODeadline { isSuspended ? .distantPast : expiry ?? .distantPast }

    func isExpired(now: NIODeadline) -> Bool { expiry.map { $0 <= now } ?? false }
}
