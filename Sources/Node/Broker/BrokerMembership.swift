import Controller
import Essentials
import NIOCore

/// A broker's membership in the cluster: what became of it so far, and what has to be done next.
///
/// `starting` → `registering` → `registered` → `member` → `released`, and from each of them to `ended`. A registration
/// that is refused for good leads back to `starting`. Everything comes in as an event, so that a broker's life can be
/// written down and repeated. `BrokerLifecycle` hands the events in and does what the effects say.
struct BrokerMembership: Sendable {
    enum Phase: Sendable {
        /// This process does not ask for a place in the cluster.
        case starting
        /// Asks for a broker epoch until a controller gives one, or says that it never will.
        case registering(Registering)
        /// Has its epoch, and has sent no heartbeat yet.
        case registered(RegistrationReply)
        /// Sends heartbeats.
        case member(RegistrationReply, Heartbeats)
        /// The controller has moved all leaderships away. Another heartbeat would begin a new session, which the
        /// next process with this node id had to wait out.
        case released(RegistrationReply)
        /// This process can't know any more what it should do, or was stopped; for good.
        case ended(Failure, BrokerEpoch)
    }

    struct Registering: Sendable {
        var start: NIODeadline
        /// Why the last try failed, so that each reason is logged once.
        var lastRefusal: String?
    }

    /// The role that the controller gives to a broker that sends heartbeats.
    enum Role: Sendable {
        /// Leads nothing, because it has not caught up with the metadata, or was silent for too long.
        case fenced
        case serving
        /// Wants to stop, and serves on until its leaderships are moved away.
        ///
        /// `isAnnounced`: a heartbeat has told the controller.
        case shuttingDown(isFenced: Bool, isAnnounced: Bool)
    }

    struct Heartbeats: Sendable {
        var role = Role.fenced
        /// When the last one was sent.
        var lastSent: NIODeadline
        var isUnderWay = true
        /// The one before was answered.
        var isHeard = true
    }

    enum Event: Sendable {
        /// This process is to join the cluster.
        case register
        case registrationAnswered(Result<RegistrationReply, Failure>)
        case startHeartbeats
        case heartbeatAnswered(Result<HeartbeatReply, Failure>)
        /// The time has come that `Effect.wait` named.
        case waited
        /// This broker is to stop as soon as others lead its partitions.
        case shutDown
        /// The metadata know this broker's newest registration under this epoch; `nil` if they know none.
        case applied(BrokerEpoch?)
        /// This process stops, or can't go on.
        case end(Failure)
    }

    enum Effect: Sendable {
        case sendRegistration
        case sendHeartbeat(BrokerEpoch, wantsShutdown: Bool)
        /// Hand in `waited` at this time, and not at an earlier one that was named before.
        case wait(until: NIODeadline)
        case registered(RegistrationReply)
        /// The registration is refused for good.
        case refused(Failure)
        case registrationWaits(reason: String)
        case fenced
        case unfenced
        case released
        /// No active controller answers any more.
        case lostContact(Failure)
        case foundContact
        /// Nothing that is waited for will come.
        case ended(Failure)
        /// This process has lost its place, and has to stop.
        case lostPlace(Failure)
    }

    private static let registrationPause = TimeAmount.milliseconds(100)
    /// How soon a broker speaks again that waits to be unfenced, or that was not heard.
    private static let hurriedPause = TimeAmount.milliseconds(50)
    private static let shutdownPause = TimeAmount.milliseconds(20)

    private let nodeID: NodeID
    private let sessionTimeout: TimeAmount
    private let heartbeatInterval: TimeAmount
    private(set) var phase = Phase.starting
    /// When the last heartbeat that was answered was sent; before there is one, when this process started.
    private(set) var confirmedAt: NIODeadline

    init(
        nodeID: NodeID, sessionTimeout: Duration, heartbeatInterval: Duration, now: NIODeadline
    ) {
        self.nodeID = nodeID
        self.sessionTimeout = .nanoseconds(sessionTimeout.nanoseconds)
        self.heartbeatInterval = .nanoseconds(heartbeatInterval.nanoseconds)
        confirmedAt = now
    }

    // MARK: What is so now

    /// The epoch of this process's registration; `none` before it.
    var epoch: BrokerEpoch {
        switch phase {
        case .starting, .registering: .none
        case .registered(let reply), .member(let reply, _), .released(let reply): reply.epoch
        case .ended(_, let epoch): epoch
        }
    }

    /// The controller has not said that this broker may lead partitions, or has taken that back.
    var isFenced: Bool {
        switch phase {
        case .starting, .registering, .registered, .released, .ended: true
        case .member(_, let heartbeats): heartbeats.role.isFenced
        }
    }

    /// Why this process neither registers nor sends heartbeats any more.
    var end: Failure? {
        if case .ended(let reason, _) = phase { reason } else { nil }
    }

    // MARK: Events

    /// What an ended broker still hears comes too late, such as the answer to a heartbeat that was under way.
    mutating func handle(_ event: Event, at now: NIODeadline) -> [Effect] {
        if case .ended = phase { return [] }
        switch event {
        case .register:
            guard case .starting = phase else { return [] }
            phase = .registering(Registering(start: now))
            return [.sendRegistration]
        case .registrationAnswered(let result):
            guard case .registering(let registering) = phase else { return [] }
            return answered(registering, result, at: now)
        case .startHeartbeats:
            guard case .registered(let reply) = phase else { return [] }
            phase = .member(reply, Heartbeats(lastSent: now))
            return [.sendHeartbeat(reply.epoch, wantsShutdown: false)]
        case .heartbeatAnswered(let result):
            guard case .member(let reply, let heartbeats) = phase else { return [] }
            return answered(reply, heartbeats, result, at: now)
        case .waited:
            if case .registering = phase { return [.sendRegistration] }
            return beat(at: now)
        case .shutDown:
            guard case .member(let reply, var heartbeats) = phase else { return [] }
            heartbeats.role = .shuttingDown(
                isFenced: heartbeats.role.isFenced, isAnnounced: false)
            phase = .member(reply, heartbeats)
            return beat(at: now)
        case .applied(nil):
            return lose(unregistered)
        case .applied(let registered?):
            return registered > epoch ? lose(superseded) : []
        case .end(let reason):
            phase = .ended(reason, epoch)
            return [.ended(reason)]
        }
    }

    private mutating func answered(
        _ registering: Registering, _ result: Result<RegistrationReply, Failure>,
        at now: NIODeadline
    ) -> [Effect] {
        switch result {
        case .success(let reply):
            phase = .registered(reply)
            return [.registered(reply)]
        case .failure(let error):
            if isFinal(error, after: now - registering.start) {
                phase = .starting
                return [.refused(error)]
            }
            phase = .registering(
                Registering(start: registering.start, lastRefusal: error.message))
            let wait = Effect.wait(until: now + Self.registrationPause)
            return error.message == registering.lastRefusal
                ? [wait] : [.registrationWaits(reason: error.message), wait]
        }
    }

    /// Whether asking again is in vain.
    ///
    /// This process's own predecessor is waited for as long as it takes: each new active controller gives it a
    /// session again. Another process that is known to be alive is given two of its sessions.
    private func isFinal(_ error: Failure, after waited: TimeAmount) -> Bool {
        switch error.code {
        case .inconsistentClusterID, .unsupportedVersion, .invalidRequest: true
        case .duplicateBrokerRegistration: waited > sessionTimeout * 2
        default: false
        }
    }

    // MARK: Heartbeats

    /// Sends a heartbeat now, unless one is on its way.
    private mutating func beat(at now: NIODeadline) -> [Effect] {
        guard case .member(let reply, var heartbeats) = phase, !heartbeats.isUnderWay else {
            return []
        }
        var wantsShutdown = false
        if case .shuttingDown(let isFenced, _) = heartbeats.role {
            wantsShutdown = true
            heartbeats.role = .shuttingDown(isFenced: isFenced, isAnnounced: true)
        }
        heartbeats.isUnderWay = true
        heartbeats.lastSent = now
        phase = .member(reply, heartbeats)
        return [.sendHeartbeat(reply.epoch, wantsShutdown: wantsShutdown)]
    }

    private mutating func answered(
        _ registration: RegistrationReply, _ before: Heartbeats,
        _ result: Result<HeartbeatReply, Failure>, at now: NIODeadline
    ) -> [Effect] {
        var heartbeats = before
        heartbeats.isUnderWay = false
        var effects: [Effect] = []
        switch result {
        case .success(let reply):
            confirmedAt = before.lastSent
            heartbeats.isHeard = true
            if !before.isHeard { effects.append(.foundContact) }
            // A broker that may go leads nothing any more.
            let isFenced = reply.isFenced || reply.shouldShutDown
            heartbeats.role = before.role.told(isFenced: isFenced)
            if before.role.isFenced != isFenced { effects.append(isFenced ? .fenced : .unfenced) }
            if reply.shouldShutDown {
                phase = .released(registration)
                return effects + [.released]
            }
        case .failure(let error):
            // The active controller knows every registration, so it will not say otherwise later.
            if error.code == .staleBrokerEpoch { return lose(superseded) }
            if error.code == .brokerIDNotRegistered { return lose(unregistered) }
            if before.isHeard { effects.append(.lostContact(error)) }
            heartbeats.isHeard = false
        }
        phase = .member(registration, heartbeats)
        // The controller has to hear at once that this broker wants to stop.
        if case .shuttingDown(_, isAnnounced: false) = heartbeats.role {
            return effects + beat(at: now)
        }
        return effects + [.wait(until: max(now, heartbeats.lastSent + pause(heartbeats)))]
    }

    /// From one heartbeat to the next.
    private func pause(_ heartbeats: Heartbeats) -> TimeAmount {
        let hurried = min(heartbeatInterval, Self.hurriedPause)
        return switch heartbeats.role {
        case .shuttingDown: Self.shutdownPause
        case .fenced: hurried
        case .serving: heartbeats.isHeard ? heartbeatInterval : hurried
        }
    }

    // MARK: The end

    private mutating func lose(_ reason: Failure) -> [Effect] {
        phase = .ended(reason, epoch)
        return [.ended(reason), .lostPlace(reason)]
    }

    private var superseded: Failure {
        Failure(
            .staleBrokerEpoch,
            "another process has registered as broker \(nodeID); this one stops."
                + " Give every broker a node.id of its own")
    }

    private var unregistered: Failure {
        Failure(
            .brokerIDNotRegistered,
            "broker \(nodeID) was unregistered from the cluster; this process stops."
                + " Start it again if it is to come back")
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

    /// The role after the controller has said whether this broker may lead.
    fileprivate func told(isFenced: Bool) -> Self {
        switch self {
        case .fenced, .serving: isFenced ? .fenced : .serving
        case .shuttingDown(_, let isAnnounced):
            .shuttingDown(isFenced: isFenced, isAnnounced: isAnnounced)
        }
    }
}
