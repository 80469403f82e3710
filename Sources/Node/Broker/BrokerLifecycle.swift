import Configuration
import Controller
import Essentials
import HashTreeCollections
import Logging
import Metadata
import NIOCore
import NodeCore
import Synchronization

/// Keeps this broker's place in the cluster: registration, heartbeats, controlled shutdown.
///
/// `BrokerMembership` decides. Everything that happens goes there as an event through `take`, and this class does what
/// comes back: it calls the active controller, keeps the time, and tells those who wait.
///
/// All of it runs on the control loop, without tasks and without other threads: neither busy data loops, nor a blocked
/// disk, nor whatever else the process does can make the broker look dead. A broker whose data loop has
/// stalled asks to be fenced instead (C16).
final class BrokerLifecycle: @unchecked Sendable {
    // Sendable: the constants are, locks guard what they hold, and all else is touched on `eventLoop` only.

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
    // A lock, because the data loops, and whoever stops this broker, look; held for a moment.
    private let membership: Mutex<BrokerMembership>
    private let lastReadiness = Mutex<ReadinessReport?>(nil)

    /// What the next heartbeat or the next try to register waits for.
    private var timer: Scheduled<Void>?
    private var registration: Registration?
    private var waitingForUnfencing: [(Result<Void, Failure>) -> Void] = []
    private var shutdown: Shutdown?

    /// Called once on the control loop when this broker has lost its place in the cluster; set before `register`.
    var onFailure: (@Sendable (any Error) -> Void)?
    /// Called on the control loop for each heartbeat; set before `register`.
    var makeReport: (() -> BrokerReport)?

    /// - Parameter appliedOffset: the end, exclusive, of the metadata this broker acts on; called on
    ///   `eventLoop`.
    init(
        configuration: NodeConfiguration, eventLoop: any EventLoop, logger: Logger,
        controller: any ControllerPeer, appliedOffset: @escaping () -> Offset
    ) {
        nodeID = configuration.nodeID
        sessionTimeout = configuration.brokerSessionTimeout
        let interval = configuration.brokerHeartbeatInterval
        // A heartbeat that gets stuck with a controller that stands still must not cost the session.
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

    /// The epoch of this registration; `none` before it.
    var epoch: BrokerEpoch { membership.withLock { $0.epoch } }

    var isFenced: Bool { membership.withLock { $0.isFenced } }

    /// Which brokers are ready, by the last heartbeat response; `nil` if the controller's release does not track that.
    var readiness: ReadinessReport? { lastReadiness.withLock { $0 } }

    var standing: BrokerStanding {
        let now = eventLoop.now
        return membership.withLock { membership in
            BrokerStanding(
                isFenced: membership.isFenced,
                silence: .nanoseconds((now - membership.confirmedAt).nanoseconds),
                sessionTimeout: sessionTimeout)
        }
    }

    /// It has failed or was stopped: it never speaks to a controller again.
    var hasEnded: Bool { end != nil }

    private var end: Failure? { membership.withLock { $0.end } }

    /// Falls silent, so that the controller fences this broker: it can't know what it should do.
    func fail() {
        take(
            .end(
                Failure(
                    status: .unavailable,
                    "broker \(nodeID) failed before it could serve; its log says why")))
    }

    /// Ends registration and heartbeats, because the broker stops.
    func stop() {
        take(.end(Failure(status: .unavailable, "broker \(nodeID) was stopped")))
    }

    /// The one way in for everything that happens; its effects follow on the control loop.
    private func take(_ event: BrokerMembership.Event) {
        let now = eventLoop.now
        let effects = membership.withLock { $0.handle(event, at: now) }
        guard !effects.isEmpty else { return }
        eventLoop.runNow { for effect in effects { self.perform(effect) } }
    }

    // MARK: The control loop

    /// Registers, trying again until a controller accepts or says that it never will.
    ///
    /// Fails when the cluster is another one or refuses this release, when another process that is known to
    /// be alive holds this node id after two of its sessions, or when this broker has ended.
    func register(
        _ request: RegistrationRequest,
        completion: @escaping (Result<RegistrationReply, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        if let end { return completion(.failure(end)) }
        invariant(registration == nil, "a broker registers once at a time")
        registration = Registration(request: request, complete: completion)
        take(.register)
    }

    /// Sends heartbeats from now on, until the broker is released or ends.
    func startHeartbeats() {
        eventLoop.preconditionInEventLoop()
        take(.startHeartbeats)
    }

    /// Whether `image` is for this process to act on: it has not ended, and it still holds the
    /// registration that the cluster knows.
    func isCurrent(in image: MetadataImage) -> Bool {
        eventLoop.preconditionInEventLoop()
        take(.applied(image.brokers[nodeID]?.epoch))
        return !hasEnded
    }

    /// Calls `completion` once the controller lets this broker serve, or once it never will.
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

    /// Asks the controller to move this broker's leaderships away; `true` once it has, `false` when
    /// it has not within `limit`, or can't be asked.
    func controlledShutdown(within limit: Duration, completion: @escaping (Bool) -> Void) {
        eventLoop.preconditionInEventLoop()
        switch membership.withLock({ $0.phase }) {
        case .member where shutdown == nil:
            shutdown = Shutdown(
                complete: completion,
                limit: eventLoop.scheduleTask(in: .nanoseconds(limit.nanoseconds)) {
                    self.finishShutdown(isReleased: false)
                })
            take(.shutDown)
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
                self.take(.registrationAnswered($0))
            }
        case .sendHeartbeat(let epoch, let wantsShutdown):
            timer?.cancel()
            var report = makeReport?()
            // A controller of 0.9.0 reports no readiness, and its successor must not make all brokers unready at once.
            report?.wasReady = readiness.map { $0.readyBrokers[nodeID] == epoch } ?? true
            var request = HeartbeatRequest(
                broker: nodeID, epoch: epoch, appliedOffset: appliedOffset(),
                wantsFence: report?.hasStalledLoop ?? false, wantsShutdown: wantsShutdown)
            request.report = report
            controller.heartbeat(request, timeout: heartbeatTimeout) { result in
                if case .success(let reply) = result {
                    self.lastReadiness.withLock { $0 = reply.readiness }
                }
                self.take(.heartbeatAnswered(result))
            }
        case .wait(let time):
            timer?.cancel()
            timer = eventLoop.scheduleTask(deadline: time) { self.take(.waited) }
        case .registered(let reply): finishRegistration(.success(reply))
        case .refused(let error): finishRegistration(.failure(error))
        case .registrationWaits(let reason):
            logger.info("registration waits", metadata: ["reason": "\(reason)"])
        case .fenced: logger.info("fenced by the controller")
        case .unfenced:
            logger.info("unfenced: serving")
            finishUnfencing(.success(()))
        case .released: finishShutdown(isReleased: true)
        case .lostContact(let error):
            logger.warning(
                "no active controller hears this broker",
                metadata: ["error": "\(error.message)"])
        case .foundContact: logger.info("the active controller answers again")
        case .ended(let reason):
            timer?.cancel()
            timer = nil
            finishRegistration(.failure(reason))
            finishShutdown(isReleased: false)
            finishUnfencing(.failure(reason))
        case .lostPlace(let reason): onFailure?(reason)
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

/// For whoever is not on the control loop.
extension BrokerLifecycle {
    func register(_ request: RegistrationRequest) async throws -> RegistrationReply {
        try await onLoop { promise in
            self.register(request) { promise.completeWith($0.mapError { $0 }) }
        }
    }

    func untilUnfenced() async throws {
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
