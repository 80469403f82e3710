import Configuration
import Controller
import Essentials
import HashTreeCollections
import Logging
import Metadata
import NIOCore
import NIOEmbedded
import Replication
import Testing

@testable import Node
@testable import NodeCore

/// Registration, heartbeats and controlled shutdown, against a fake controller and a manual clock.
@Suite struct BrokerLifecycleTests {
    private static let session = Duration.seconds(3)

    /// Records requests and completes them on demand; at most one is in flight.
    ///
    /// Sendable: used on the test's thread only.
    private final class FakeController: ControllerPeer, @unchecked Sendable {
        enum Call {
            case register(@Sendable (Result<RegistrationReply, Failure>) -> Void)
            case heartbeat(@Sendable (Result<HeartbeatReply, Failure>) -> Void)
        }

        var registrations = 0
        var heartbeats: [HeartbeatRequest] = []
        var open: Call?

        func register(
            _ request: RegistrationRequest, timeout: Duration,
            completion: @escaping @Sendable (Result<RegistrationReply, Failure>) -> Void
        ) {
            registrations += 1
            #expect(open == nil)
            open = .register(completion)
        }

        func heartbeat(
            _ request: HeartbeatRequest, timeout: Duration,
            completion: @escaping @Sendable (Result<HeartbeatReply, Failure>) -> Void
        ) {
            heartbeats.append(request)
            #expect(timeout < BrokerLifecycleTests.session)
            #expect(open == nil)
            open = .heartbeat(completion)
        }

        func fail(_ error: Failure) {
            let call = open
            open = nil
            switch call {
            case .register(let completion): completion(.failure(error))
            case .heartbeat(let completion): completion(.failure(error))
            case nil: break
            }
        }

        func register(_ epoch: BrokerEpoch) {
            guard case .register(let completion) = open else { return }
            open = nil
            completion(.success(RegistrationReply(epoch: epoch)))
        }

        func heartbeat(fenced: Bool, shouldShutDown: Bool = false) {
            guard case .heartbeat(let completion) = open else { return }
            open = nil
            completion(
                .success(
                    HeartbeatReply(
                        isFenced: fenced, isCaughtUp: true, shouldShutDown: shouldShutDown)))
        }

        // Not used by the lifecycle.

        func alterPartition(
            _ request: AlterPartitionRequest
        ) async throws -> [TopicPartition: ISRProposalOutcome] {
            throw Failure(.invalidRequest, "unexpected request")
        }

        func reportReplicas(_ report: ReplicaReport) async throws -> [ReplicaReportResult] {
            throw Failure(.invalidRequest, "unexpected request")
        }

        func allocateProducerIDs(
            broker: NodeID, epoch: BrokerEpoch
        ) async throws -> Range<Int64> {
            throw Failure(.invalidRequest, "unexpected request")
        }
    }

    // Sendable: used on the test's thread only.
    private final class Results: @unchecked Sendable {
        var list: [String] = []
        var applied: Offset = 0

        func add<Value, Problem: Error>(_ result: Result<Value, Problem>) {
            switch result {
            case .success(let value): list.append("\(value)")
            case .failure(let error):
                list.append((error as? Failure)?.code?.name ?? "failed")
            }
        }
    }

    private let loop = EmbeddedEventLoop()
    private let controller = FakeController()
    private let results = Results()
    private let lifecycle: BrokerLifecycle

    init() {
        var configuration = NodeConfiguration(nodeID: 7)
        configuration.brokerSessionTimeout = Self.session
        configuration.brokerHeartbeatInterval = .milliseconds(500)
        lifecycle = BrokerLifecycle(
            configuration: configuration, eventLoop: loop,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
            controller: controller,
            appliedOffset: { [results] in results.applied })
    }

    private static let registration = RegistrationRequest(
        clusterID: "c", broker: 7, incarnation: .random(), host: "h", port: 1, directories: [])

    private func register() {
        lifecycle.register(Self.registration) { [results] in results.add($0.map(\.epoch)) }
    }

    @Test("C16") func aBrokerAsksToBeFencedWhileADataLoopIsStalled() {
        var report = BrokerReport()
        lifecycle.makeReport = { report }
        register()
        controller.register(5)
        lifecycle.startHeartbeats()
        for isStalled in [true, false] {
            report.hasStalledLoop = isStalled
            controller.heartbeat(fenced: !isStalled)
            advance(500)
        }
        #expect(controller.heartbeats.map(\.wantsFence) == [false, true, false])
    }

    private func advance(_ milliseconds: Int64) {
        loop.advanceTime(by: .milliseconds(milliseconds))
    }

    /// Registers the broker with epoch 10 and unfences it.
    private func serve() {
        register()
        controller.register(10)
        lifecycle.startHeartbeats()
        controller.heartbeat(fenced: false)
        results.list = []
        controller.registrations = 0
        controller.heartbeats = []
    }

    private static func image(_ epoch: BrokerEpoch?) -> MetadataImage {
        var image = MetadataImage()
        if let epoch {
            image.brokers[7] = BrokerRegistration(
                id: 7, incarnation: .random(), epoch: epoch, host: "h", port: 1)
        }
        return image
    }

    // MARK: Registration

    @Test func registrationReturnsTheBrokerEpoch() {
        register()
        #expect(lifecycle.epoch == .none && lifecycle.isFenced)
        controller.register(10)
        #expect(results.list == ["10"])
        #expect(lifecycle.epoch == 10 && lifecycle.isFenced)
    }

    @Test(
        "Registration is retried after a transient error",
        arguments: [
            Failure(.notController, "try later"), Failure(.requestTimedOut, "lost"),
            Failure(status: .unavailable, "no connection", isUnprocessed: true),
            Failure(.throttlingQuotaExceeded, "full"), Failure(.unknownServerError, "?"),
            Failure(.brokerNotAvailable, "its predecessor's session has not ended"),
        ])
    func registrationIsRetried(_ error: Failure) {
        register()
        for _ in 0..<100 {
            controller.fail(error)
            #expect(controller.open == nil)
            advance(100)
        }
        #expect(controller.registrations == 101)
        controller.register(10)
        #expect(results.list == ["10"])
    }

    @Test(
        "Registration fails after a permanent error",
        arguments: [ErrorCode.inconsistentClusterID, .unsupportedVersion, .invalidRequest])
    func permanentError(_ code: ErrorCode) {
        register()
        controller.fail(Failure(code, "no"))
        advance(10_000)
        #expect(results.list == [code.name])
        #expect(controller.registrations == 1)
        #expect(lifecycle.epoch == .none)
    }

    @Test("C2: a broker eventually fails if another live process holds its node id")
    func duplicateNodeID() {
        register()
        var waited: Int64 = 0
        while results.list.isEmpty, waited < 20_000 {
            controller.fail(Failure(.duplicateBrokerRegistration, "broker 7 is alive"))
            advance(100)
            waited += 100
        }
        #expect(results.list == ["DUPLICATE_BROKER_REGISTRATION"])
        #expect(6_000...6_300 ~= waited)
    }

    @Test func registrationSucceedsOnceTheDuplicateDies() {
        register()
        for _ in 0..<20 {
            controller.fail(Failure(.duplicateBrokerRegistration, "broker 7 is alive"))
            advance(100)
        }
        controller.register(11)
        #expect(results.list == ["11"])
    }

    @Test func stopEndsRegistration() {
        register()
        lifecycle.stop()
        #expect(results.list == ["failed"])
        // A late response is ignored.
        controller.register(10)
        advance(10_000)
        #expect(results.list == ["failed"] && lifecycle.epoch == .none)
        #expect(controller.registrations == 1)
        register()
        #expect(results.list == ["failed", "failed"])
    }

    // MARK: Heartbeats

    @Test("C4: the broker reports its applied offset, and serves once it is unfenced")
    func brokerServesOnceUnfenced() {
        register()
        controller.register(10)
        lifecycle.whenUnfenced { [results] in results.add($0.map { "serving" }) }
        results.applied = 4
        lifecycle.startHeartbeats()
        #expect(controller.heartbeats.last?.appliedOffset == 4)
        #expect(controller.heartbeats.last?.epoch == 10)
        controller.heartbeat(fenced: true)
        // Fenced brokers send heartbeats more often.
        results.applied = 11
        advance(50)
        #expect(controller.heartbeats.last?.appliedOffset == 11)
        #expect(results.list == ["10"] && lifecycle.isFenced)
        controller.heartbeat(fenced: false)
        #expect(results.list == ["10", "serving"] && !lifecycle.isFenced)
        lifecycle.whenUnfenced { [results] in results.add($0.map { "at once" }) }
        #expect(results.list.last == "at once")
    }

    @Test func heartbeatIntervals() {
        serve()
        advance(499)
        #expect(controller.heartbeats.isEmpty)
        advance(1)
        #expect(controller.heartbeats.count == 1)
        // The next heartbeat waits for this response, and then follows immediately.
        advance(700)
        #expect(controller.heartbeats.count == 1)
        controller.heartbeat(fenced: false)
        advance(0)
        #expect(controller.heartbeats.count == 2)
        // A failed heartbeat is retried quickly, because another controller may be active.
        controller.fail(Failure(status: .unavailable, "lost"))
        advance(49)
        #expect(controller.heartbeats.count == 2)
        advance(1)
        #expect(controller.heartbeats.count == 3)
        controller.heartbeat(fenced: false)
        advance(499)
        #expect(controller.heartbeats.count == 3)
        advance(1)
        #expect(controller.heartbeats.count == 4)
        #expect(!lifecycle.isFenced && !lifecycle.hasEnded)
    }

    @Test func fencedBrokerRequestsUnfencing() {
        serve()
        advance(500)
        controller.heartbeat(fenced: true)
        #expect(lifecycle.isFenced)
        advance(50)
        #expect(controller.heartbeats.count == 2)
        controller.heartbeat(fenced: false)
        #expect(!lifecycle.isFenced)
    }

    @Test("A broker reports its staleness after a session timeout without a response")
    func staleness() {
        #expect(lifecycle.status.isFenced)
        serve()
        #expect(lifecycle.status == BrokerSessionStatus())
        advance(2_999)
        #expect(lifecycle.status.staleness == .zero && lifecycle.status.mayBeStale)
        advance(1)
        #expect(lifecycle.status.staleness == .seconds(3))
        #expect(!lifecycle.status.isFenced)
        // The send time counts, because the response may have been delayed.
        controller.heartbeat(fenced: false)
        #expect(lifecycle.status.staleness == .zero && !lifecycle.status.isFenced)
        advance(0)
        controller.heartbeat(fenced: true)
        #expect(lifecycle.status.isFenced)
    }

    @Test("C1: a broker whose epoch is stale stops, and says why")
    func staleEpoch() {
        serve()
        lifecycle.onFailure = { [results] in results.add(Result<Void, any Error>.failure($0)) }
        advance(500)
        controller.fail(Failure(.staleBrokerEpoch, "epoch 12"))
        #expect(results.list == ["STALE_BROKER_EPOCH"])
        #expect(lifecycle.hasEnded)
        advance(10_000)
        #expect(controller.heartbeats.count == 1)
    }

    @Test func unregisteredBrokerStops() {
        serve()
        lifecycle.onFailure = { [results] in results.add(Result<Void, any Error>.failure($0)) }
        advance(500)
        controller.fail(Failure(.brokerIDNotRegistered, "not registered"))
        #expect(results.list == ["BROKER_ID_NOT_REGISTERED"])
        #expect(lifecycle.hasEnded)
    }

    @Test("A failed broker stops its heartbeats, so that it is fenced")
    func failedBrokerStopsHeartbeats() {
        register()
        controller.register(10)
        lifecycle.whenUnfenced { [results] in results.add($0.map { "serving" }) }
        lifecycle.startHeartbeats()
        lifecycle.fail()
        loop.run()
        #expect(results.list == ["10", "failed"])
        controller.heartbeat(fenced: false)
        advance(10_000)
        #expect(controller.heartbeats.count == 1)
        #expect(lifecycle.isFenced)
    }

    // MARK: Other processes

    @Test("A later registration of the same node id supersedes this process")
    func laterProcessTakesOver() {
        serve()
        lifecycle.onFailure = { [results] in results.add(Result<Void, any Error>.failure($0)) }
        #expect(lifecycle.isCurrent(in: Self.image(10)))
        #expect(!lifecycle.isCurrent(in: Self.image(12)))
        #expect(!lifecycle.isCurrent(in: Self.image(12)))
        #expect(results.list == ["STALE_BROKER_EPOCH"])
        advance(10_000)
        #expect(controller.heartbeats.isEmpty)
    }

    @Test func imageWithoutTheRegistrationStopsTheBroker() {
        serve()
        lifecycle.onFailure = { [results] in results.add(Result<Void, any Error>.failure($0)) }
        #expect(!lifecycle.isCurrent(in: Self.image(nil)))
        #expect(results.list == ["BROKER_ID_NOT_REGISTERED"])
    }

    // MARK: Controlled shutdown

    private func shutDown(_ limit: Duration = .seconds(10)) {
        lifecycle.controlledShutdown(within: limit) { [results] in
            results.list.append("released: \($0)")
        }
    }

    @Test("C6: the broker stops once the controller has moved its leaderships away")
    func controlledShutdown() {
        serve()
        shutDown()
        #expect(controller.heartbeats.count == 1)
        #expect(controller.heartbeats.last?.wantsShutdown == true)
        controller.heartbeat(fenced: false)
        advance(20)
        #expect(controller.heartbeats.count == 2)
        #expect(results.list == [])
        controller.heartbeat(fenced: true, shouldShutDown: true)
        #expect(results.list == ["released: true"])
        // A heartbeat would start another session, which would block the next process.
        advance(10_000)
        #expect(controller.heartbeats.count == 2)
        #expect(results.list == ["released: true"])
    }

    @Test func shutdownWaitsForTheInFlightHeartbeat() {
        serve()
        advance(500)
        #expect(controller.heartbeats.last?.wantsShutdown == false)
        shutDown()
        #expect(controller.heartbeats.count == 1)
        controller.heartbeat(fenced: false)
        #expect(controller.heartbeats.count == 2)
        #expect(controller.heartbeats.last?.wantsShutdown == true)
    }

    @Test func shutdownTimesOut() {
        serve()
        shutDown(.seconds(1))
        for _ in 0..<60 {
            if controller.open != nil { controller.fail(Failure(.notController, "none")) }
            advance(20)
        }
        #expect(results.list == ["released: false"])
    }

    @Test func shutdownFailsImmediatelyWithoutASession() {
        shutDown()
        #expect(results.list == ["released: false"])
        serve()
        lifecycle.fail()
        shutDown()
        #expect(results.list == ["released: false"])
    }

    @Test func failureEndsAShutdown() {
        serve()
        shutDown()
        lifecycle.fail()
        #expect(results.list == ["released: false"])
    }
}
