import Configuration
import Controller
import Essentials
import HashTreeCollections
import Logging
import Metadata
import NIOCore
import NodeCore
import Synchronization

/// Drives `BrokerMembership`: sends the registration and heartbeats, and performs controlled shutdown.
///
/// Runs entirely on the control loop, so that busy data loops or a blocked disk cannot make the broker look dead. A
/// broker with a stalled data loop asks to be fenced instead (C16).
final class BrokerLifecycle: @unchecked Sendable {
    // Sendable: mutable state is guarded by locks or confined to `eventLoop`.

    private struct Registration {
        var request: RegistrationRequest
        var complete: (Result<RegistrationReply, Failure>) -> Void
    }

    private struct Shutdown {
        var complete: (Bool) -> Void
        var limit: Scheduled<Void>
    }

    private static let registrationTimeout = Duration.seconds(5)

    private let nodeID: NodeID
    private let sessionTimeout: Duration
    private let heartbeatTimeout: Duration
    private let eventLoop: any EventLoop
    private let controller: any ControllerPeer
    private let appliedOffset: () -> Offset
    private let logger: Logger
    // Locked, because the data loops and `stop` read it.
    private let membership: Mutex<BrokerMembership>
    private let lastReadiness = Mutex<ReadinessReport?>(nil)

    /// Schedules the next heartbeat or registration attempt.
    private var timer: Scheduled<Void>?
    private var registration: Registration?
    private var waitingForUnfencing: [(Result<Void, Failure>) -> Void] = []
    private var shutdown: Shutdown?

    /// Called once on the control loop when this broker's registration is lost; set before `register`.
    var onFailure: (@Sendable (any Error) -> Void)?
    /// Called on the control loop for each heartbeat; set before `register`.
    var makeReport: (() -> BrokerReport)?

    /// - Parameter appliedOffset: returns the exclusive end of the applied metadata; called on `eventLoop`.
    init(
        configuration: NodeConfiguration, eventLoop: any EventLoop, logger: Logger,
        controller: any ControllerPeer, appliedOffset: @escaping () -> Offset
    ) {
        nodeID = configuration.nodeID
        sessionTimeout = configuration.brokerSessionTimeout
        let interval = configuration.brokerHeartbeatInterval
        // A heartbeat to a hung controller must time out well before the session expires.
        heartbeatTimeout = min(sessionTimeout, max(interval * 2, sessionTimeout / 3))
        self.eventLoop = eventLoop
        self.logger = logger
        self.controller = controller
        self.appliedOffset = appliedOffset
        membership = Mutex(
            BrokerMembership(
                nodeID: configuration.nodeID, sessionTimeout: sessionTimeout,
                heartbeatInterval: interval, now: eventLoop.now))
    }

    // MARK: Any thread

    /// The broker epoch; `none` before registration.
    var epoch: BrokerEpoch { membership.withLock { $0.epoch } }

    var isFenced: Bool { membership.withLock { $0.isFenced } }

    /// The ready brokers in the last heartbeat response; `nil` if the controller's release does not track readiness.
    var readiness: ReadinessReport? { lastReadiness.withLock { $0 } }

    var status: BrokerSessionStatus {
        let now = eventLoop.now
        return membership.withLock { membership in
            BrokerSessionStatus(
                isFenced: membership.isFenced,
                timeSinceHeartbeat: .nanoseconds(
                    (now - membership.lastAcknowledgedHeartbeatAt).nanoseconds),
                sessionTimeout: sessionTimeout)
        }
    }

    /// Whether the broker has failed or stopped, after which it never contacts a controller again.
    var hasEnded: Bool { end != nil }

    private var end: Failure? { membership.withLock { $0.end } }

    /// Stops heartbeats after a fatal error, so that the controller fences this broker.
    func fail() {
        handle(
            .end(
                Failure(
                    status: .unavailable,
                    "broker \(nodeID) failed during startup; see its log for the cause")))
    }

    /// Stops registration attempts and heartbeats.
    func stop() {
        handle(.end(Failure(status: .unavailable, "broker \(nodeID) was stopped")))
    }

    /// Steps the state machine and performs the effects on the control loop.
    private func handle(_ event: BrokerMembership.Event) {
        let now = eventLoop.now
        let effects = membership.withLock { $0.handle(event, at: now) }
        guard !effects.isEmpty else { return }
        eventLoop.executeInlineOrEnqueue { for effect in effects { self.perform(effect) } }
    }

    // MARK: The control loop

    /// Registers with the active controller, retrying until it accepts or rejects permanently.
    ///
    /// Fails on a cluster id mismatch, on an unsupported release, if another live process still holds this node id
    /// after two session timeouts, or if this broker has ended.
    func register(
        _ request: RegistrationRequest,
        completion: @escaping (Result<RegistrationReply, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        if let end { return completion(.failure(end)) }
        invariant(registration == nil, "a registration is already in progress")
        registration = Registration(request: request, complete: completion)
        handle(.register)
    }

    /// Sends heartbeats until controlled shutdown completes or the broker ends.
    func startHeartbeats() {
        eventLoop.preconditionInEventLoop()
        handle(.startHeartbeats)
    }

    /// Returns whether this process may act on `image`: it has not ended, and its registration is still the current
    /// one.
    func isCurrent(in image: MetadataImage) -> Bool {
        eventLoop.preconditionInEventLoop()
        handle(.applied(image.brokers[nodeID]?.epoch))
        return !hasEnded
    }

    /// Calls `completion` once the broker is unfenced, or has ended.
    func whenUnfenced(_ completion: @escaping (Result<Void, Failure>) -> Void) {
        eventLoop.preconditionInEventLoop()
        if let end {
            completion(.failure(end))
        } else if !isFenced {
            completion(.success(()))
        } else {
            waitingForUnfencing.append(completion)
        }
    }

    /// Asks the controller to move this broker's leaderships, and reports whether it did so within `limit`.
    func controlledShutdown(within limit: Duration, completion: @escaping (Bool) -> Void) {
        eventLoop.preconditionInEventLoop()
        switch membership.withLock({ $0.phase }) {
        case .member where shutdown == nil:
            shutdown = Shutdown(
                complete: completion,
                limit: eventLoop.scheduleTask(in: .nanoseconds(limit.nanoseconds)) {
                    self.finishShutdown(isReleased: false)
                })
            handle(.shutDown)
        case .released: completion(true)
        case .starting, .registering, .registered, .member, .ended: completion(false)
        }
    }

    // MARK: Effects

    private func perform(_ effect: BrokerMembership.Effect) {
        switch effect {
        case .sendRegistration:
            guard let registration else { return }
            controller.register(registration.request, timeout: Self.registrationTimeout) {
                self.handle(.registrationResponse($0))
            }
        case .sendHeartbeat(let epoch, let wantsShutdown):
            timer?.cancel()
            var report = makeReport?()
            // A controller of 0.9.0 reports no readiness, and its successor must not make all brokers unready at once.
            report?.wasReady = readiness.map { $0.readyBrokers[nodeID] == epoch } ?? true
            var request = HeartbeatRequest(
                broker: nodeID, epoch: epoch, appliedOffset: appliedOffset(),
                // C16: a broker with a stalled data loop is fenced, although its heartbeats still arrive.
                wantsFence: report?.hasStalledLoop ?? false, wantsShutdown: wantsShutdown)
            request.report = report
            controller.heartbeat(request, timeout: heartbeatTimeout) { result in
                if case .success(let reply) = result {
                    self.lastReadiness.withLock { $0 = reply.readiness }
                }
                self.handle(.heartbeatResponse(result))
            }
        case .wait(let time):
            timer?.cancel()
            timer = eventLoop.scheduleTask(deadline: time) { self.handle(.timerFired) }
        case .registered(let reply): finishRegistration(.success(reply))
        case .rejected(let error): finishRegistration(.failure(error))
        case .retryingRegistration(let reason):
            logger.info("registration failed; retrying", metadata: ["reason": "\(reason)"])
        case .fenced: logger.info("fenced by the controller")
        case .unfenced:
            logger.info("unfenced: serving")
            finishUnfencing(.success(()))
        case .released: finishShutdown(isReleased: true)
        case .lostContact(let error):
            logger.warning(
                "heartbeats to the active controller are failing",
                metadata: ["error": "\(error.message)"])
        case .regainedContact: logger.info("heartbeats to the active controller succeed again")
        case .ended(let reason):
            timer?.cancel()
            timer = nil
            finishRegistration(.failure(reason))
            finishShutdown(isReleased: false)
            finishUnfencing(.failure(reason))
        case .lostRegistration(let reason): onFailure?(reason)
        }
    }

    private func finishRegistration(_ result: Result<RegistrationReply, Failure>) {
        let complete = registration?.complete
        registration = nil
        complete?(result)
    }

    private func finishUnfencing(_ result: Result<Void, Failure>) {
        let waiting = waitingForUnfencing
        waitingForUnfencing = []
        for complete in waiting { complete(result) }
    }

    private func finishShutdown(isReleased: Bool) {
        guard let shutdown else { return }
        self.shutdown = nil
        shutdown.limit.cancel()
        shutdown.complete(isReleased)
    }
}

/// Async wrappers for callers outside the control loop.
extension BrokerLifecycle {
    func register(_ request: RegistrationRequest) async throws -> RegistrationReply {
        try await onLoop { promise in
            self.register(request) { promise.completeWith($0.mapError { $0 }) }
        }
    }

    func waitUntilUnfenced() async throws {
        try await onLoop { promise in
            self.whenUnfenced { promise.completeWith($0.mapError { $0 }) }
        }
    }

    func controlledShutdown(within limit: Duration) async -> Bool {
        let isReleased: Bool? = try? await onLoop { promise in
            self.controlledShutdown(within: limit) { promise.succeed($0) }
        }
        return isReleased ?? false
    }

    private func onLoop<Value: Sendable>(
        _ body: @escaping @Sendable (EventLoopPromise<Value>) -> Void
    ) async throws -> Value {
        let promise = eventLoop.makePromise(of: Value.self)
        eventLoop.execute { body(promise) }
        return try await promise.futureResult.get()
    }
}
