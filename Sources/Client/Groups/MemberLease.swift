import NIOCore

/// The time for which a member may consume its partitions without contact with its coordinator.
///
/// The coordinator reassigns a member's partitions after a session timeout without contact. The member counts from when
/// it *sent* the last acknowledged message, so its lease expires before another member starts (M7).
struct MemberLease: Equatable {
    var session: Duration
    /// When the last acknowledged message was sent; `nil` if there is no lease.
    private var contact: NIODeadline?
    /// Whether the stream broke unexpectedly, so that the coordinator may already have removed the member.
    private var isHeld = false

    init(session: Duration) {
        self.session = session
    }

    /// Starts or resumes the lease after the response to a join request that was sent at `time`.
    mutating func joined(at time: NIODeadline) {
        contact = max(contact ?? time, time)
        isHeld = false
    }

    /// Extends the lease after the response to a message that was sent at `time`, while the stream was open.
    mutating func heard(at time: NIODeadline) {
        if let contact, !isHeld { self.contact = max(contact, time) }
    }

    /// Suspends record delivery until the member has rejoined.
    mutating func hold() { isHeld = true }

    mutating func end() {
        contact = nil
        isHeld = false
    }

    /// The end of the lease, with a 10% margin for clock drift and for notifying the application.
    private var endsAt: NIODeadline? {
        if BrokenRule.readWithoutLease.isBroken, contact != nil { return .distantFuture }
        return contact.map { $0 + .init(session * 9 / 10) }
    }

    /// Records may be delivered until this time.
    var givesUntil: NIODeadline { isHeld ? .distantPast : endsAt ?? .distantPast }

    func isOver(now: NIODeadline) -> Bool { endsAt.map { $0 <= now } ?? false }
}
