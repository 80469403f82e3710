import Controller
import Essentials
import NIOCore

/// The state machine of a broker's registration and heartbeats, driven by `BrokerLifecycle`.
///
/// `starting` → `registering` → `registered` → `member` → `released`, and from any of them to `ended`. A permanently
/// rejected registration returns to `starting`.
struct BrokerMembership: Sendable {
    enum Phase: Sendable {
        case starting
        /// Retries until the controller assigns a broker epoch or rejects the registration permanently.
        case registering(Registering)
        /// Has a broker epoch, but has not sent a heartbeat yet.
        case registered(RegistrationReply)
        /// Sends heartbeats.
        case member(RegistrationReply, Heartbeats)
        /// Controlled shutdown has completed; another heartbeat would start a session that blocks the next process.
        case released(RegistrationReply)
        /// The process has failed or was stopped; terminal.
        case ended(Failure, BrokerEpoch)
    }

    struct Registering: Sendable {
        var start: NIODeadline
        /// The last error message, so that each reason is logged once.
        var lastError: String?
    }

    /// The state of a broker that sends heartbeats.
    enum Role: Sendable {
        /// Leads nothing, because it has not caught up with the metadata or its session has expired.
        case fenced
        case serving
        /// Serves until its leaderships have moved; `isShutdownRequested` once a heartbeat has requested the shutdown.
        case shuttingDown(isFenced: Bool, isShutdownRequested: Bool)
    }

    struct Heartbeats: Sendable {
        var role = Role.fenced
        var lastSent: NIODeadline
        var isInFlight = true
        /// Whether the previous heartbeat succeeded.
        var lastSucceeded = true
    }

    enum Event: Sendable {
        case register
        case registrationResponse(Result<RegistrationReply, Failure>)
        case startHeartbeats
        case heartbeatResponse(Result<HeartbeatReply, Failure>)
        /// The deadline of `Effect.wait` has passed.
        case timerFired
        /// Starts controlled shutdown.
        case shutDown
        /// The epoch of this broker's newest registration in the metadata; `nil` if there is none.
        case applied(BrokerEpoch?)
        /// The process is stopping or has failed.
        case end(Failure)
    }

    enum Effect: Sendable {
        case sendRegistration
        case sendHeartbeat(BrokerEpoch, wantsShutdown: Bool)
        /// Schedules `timerFired`, replacing any earlier deadline.
        case wait(until: NIODeadline)
        case registered(RegistrationReply)
        /// The registration was rejected permanently.
        case rejected(Failure)
        case retryingRegistration(reason: String)
        case fenced
        case unfenced
        case released
        /// Heartbeats have started to fail.
        case lostContact(Failure)
        case regainedContact
        /// Fails all pending operations.
        case ended(Failure)
        /// The registration was superseded or removed, so the process must stop.
        case lostRegistration(Failure)
    }

    private static let registrationBackoff = TimeAmount.milliseconds(100)
    /// The heartbeat interval while the broker is fenced, or after a failed heartbeat.
    private static let fastInterval = TimeAmount.milliseconds(50)
    private static let shutdownInterval = TimeAmount.milliseconds(20)

    private let nodeID: NodeID
    private let sessionTimeout: TimeAmount
    private let heartbeatInterval: TimeAmount
    private(set) var phase = Phase.starting
    /// When the last successful heartbeat was sent; initially the start time of the process.
    private(set) var lastAcknowledgedHeartbeatAt: NIODeadline

    init(
        nodeID: NodeID, sessionTimeout: Duration, heartbeatInterval: Duration, now: NIODeadline
    ) {
        self.nodeID = nodeID
        self.sessionTimeout = .nanoseconds(sessionTimeout.nanoseconds)
        self.heartbeatInterval = .nanoseconds(heartbeatInterval.nanoseconds)
        lastAcknowledgedHeartbeatAt = now
    }

    // MARK: State

    /// The broker epoch; `none` before registration.
    var epoch: BrokerEpoch {
        switch phase {
        case .starting, .registering: .none
        case .registered(let reply), .member(let reply, _), .released(let reply): reply.epoch
        case .ended(_, let epoch): epoch
        }
    }

    /// Whether the broker is currently not allowed to lead partitions.
    var isFenced: Bool {
        switch phase {
        case .starting, .registering, .registered, .released, .ended: true
        case .member(_, let heartbeats): heartbeats.role.isFenced
        }
    }

    /// The reason why the membership has ended, if it has.
    var end: Failure? {
        if case .ended(let reason, _) = phase { reason } else { nil }
    }

    // MARK: Events

    /// Returns the effects of `event`; ignores events after the end, such as a late heartbeat response.
    mutating func handle(_ event: Event, at now: NIODeadline) -> [Effect] {
        if case .ended = phase { return [] }
        switch event {
        case .register:
            guard case .starting = phase else { return [] }
            phase = .registering(Registering(start: now))
            return [.sendRegistration]
        case .registrationResponse(let result):
            guard case .registering(let registering) = phase else { return [] }
            return handleResponse(registering, result, at: now)
        case .startHeartbeats:
            guard case .registered(let reply) = phase else { return [] }
            phase = .member(reply, Heartbeats(lastSent: now))
            return [.sendHeartbeat(reply.epoch, wantsShutdown: false)]
        case .heartbeatResponse(let result):
            guard case .member(let reply, let heartbeats) = phase else { return [] }
            return handleResponse(reply, heartbeats, result, at: now)
        case .timerFired:
            if case .registering = phase { return [.sendRegistration] }
            return sendHeartbeat(at: now)
        case .shutDown:
            guard case .member(let reply, var heartbeats) = phase else { return [] }
            heartbeats.role = .shuttingDown(
                isFenced: heartbeats.role.isFenced, isShutdownRequested: false)
            phase = .member(reply, heartbeats)
            return sendHeartbeat(at: now)
        case .applied(nil):
            return loseRegistration(unregisteredError)
        case .applied(let registered?):
            return registered > epoch ? loseRegistration(supersededError) : []
        case .end(let reason):
            phase = .ended(reason, epoch)
            return [.ended(reason)]
        }
    }

    private mutating func handleResponse(
        _ registering: Registering, _ result: Result<RegistrationReply, Failure>,
        at now: NIODeadline
    ) -> [Effect] {
        switch result {
        case .success(let reply):
            phase = .registered(reply)
            return [.registered(reply)]
        case .failure(let error):
            if isPermanent(error, after: now - registering.start) {
                phase = .starting
                return [.rejected(error)]
            }
            phase = .registering(
                Registering(start: registering.start, lastError: error.message))
            let wait = Effect.wait(until: now + Self.registrationBackoff)
            return error.message == registering.lastError
                ? [wait] : [.retryingRegistration(reason: error.message), wait]
        }
    }

    /// Returns whether a registration error is permanent.
    ///
    /// This process's predecessor is awaited indefinitely, because each new active controller renews its session.
    /// Another process that is known to be alive is awaited for two session timeouts.
    private func isPermanent(_ error: Failure, after waited: TimeAmount) -> Bool {
        switch error.code {
        case .inconsistentClusterID, .unsupportedVersion, .invalidRequest: true
        case .duplicateBrokerRegistration: waited > sessionTimeout * 2
        default: false
        }
    }

    // MARK: Heartbeats

    /// Sends a heartbeat, unless one is in flight.
    private mutating func sendHeartbeat(at now: NIODeadline) -> [Effect] {
        guard case .member(let reply, var heartbeats) = phase, !heartbeats.isInFlight else {
            return []
        }
        var wantsShutdown = false
        if case .shuttingDown(let isFenced, _) = heartbeats.role {
            wantsShutdown = true
            heartbeats.role = .shuttingDown(isFenced: isFenced, isShutdownRequested: true)
        }
        heartbeats.isInFlight = true
        heartbeats.lastSent = now
        phase = .member(reply, heartbeats)
        return [.sendHeartbeat(reply.epoch, wantsShutdown: wantsShutdown)]
    }

    private mutating func handleResponse(
        _ registration: RegistrationReply, _ before: Heartbeats,
        _ result: Result<HeartbeatReply, Failure>, at now: NIODeadline
    ) -> [Effect] {
        var heartbeats = before
        heartbeats.isInFlight = false
        var effects: [Effect] = []
        switch result {
        case .success(let reply):
            lastAcknowledgedHeartbeatAt = before.lastSent
            heartbeats.lastSucceeded = true
            if !before.lastSucceeded { effects.append(.regainedContact) }
            // A broker that may shut down leads nothing.
            let isFenced = reply.isFenced || reply.shouldShutDown
            heartbeats.role = before.role.updated(isFenced: isFenced)
            if before.role.isFenced != isFenced { effects.append(isFenced ? .fenced : .unfenced) }
            if reply.shouldShutDown {
                phase = .released(registration)
                return effects + [.released]
            }
        case .failure(let error):
            // The active controller knows every registration, so these errors are permanent.
            if error.code == .staleBrokerEpoch { return loseRegistration(supersededError) }
            if error.code == .brokerIDNotRegistered { return loseRegistration(unregisteredError) }
            if before.lastSucceeded { effects.append(.lostContact(error)) }
            heartbeats.lastSucceeded = false
        }
        phase = .member(registration, heartbeats)
        // A shutdown request is sent without waiting for the next interval.
        if case .shuttingDown(_, isShutdownRequested: false) = heartbeats.role {
            return effects + sendHeartbeat(at: now)
        }
        return effects + [.wait(until: max(now, heartbeats.lastSent + interval(heartbeats)))]
    }

    /// Returns the interval until the next heartbeat.
    private func interval(_ heartbeats: Heartbeats) -> TimeAmount {
        let fast = min(heartbeatInterval, Self.fastInterval)
        return switch heartbeats.role {
        case .shuttingDown: Self.shutdownInterval
        case .fenced: fast
        case .serving: heartbeats.lastSucceeded ? heartbeatInterval : fast
        }
    }

    // MARK: Lost registration

    private mutating func loseRegistration(_ reason: Failure) -> [Effect] {
        phase = .ended(reason, epoch)
        return [.ended(reason), .lostRegistration(reason)]
    }

    private var supersededError: Failure {
        Failure(
            .staleBrokerEpoch,
            "another process has registered as broker \(nodeID); this one is stopping."
                + " Give every broker a unique node.id")
    }

    private var unregisteredError: Failure {
        Failure(
            .brokerIDNotRegistered,
            "broker \(nodeID) was unregistered from the cluster; this process is stopping."
                + " Restart it to register again")
    }
}

extension BrokerMembership.Role {
    var isFenced: Bool {
        switch self {
        case .fenced: true
        case .serving: false
        case .shuttingDown(let isFenced, _): isFenced
        }
    }

    /// Returns the role after a heartbeat response.
    fileprivate func updated(isFenced: Bool) -> Self {
        switch self {
        case .fenced, .serving: isFenced ? .fenced : .serving
        case .shuttingDown(_, let isShutdownRequested):
            .shuttingDown(isFenced: isFenced, isShutdownRequested: isShutdownRequested)
        }
    }
}
