import DataProtos
import Essentials
import NIOCore
import RPC
import SwiftProtobuf

/// Receives the events of a `CoordinatorConnection` on the client's event loop.
protocol CoordinatorConnectionDelegate: AnyObject {
    func joinRequest() -> WireJoinGroupRequest
    func received(_ event: WireGroupEvent)
    /// Called with the time until which records may be delivered.
    func leaseChanged(until deadline: NIODeadline)
    /// Called when the member was removed from the group, or must assume so, before it rejoins.
    func fenced(_ error: MillraceError)
    /// Called on a fatal error.
    func failed(_ error: MillraceError)
}

/// Classifies the errors of a group coordinator.
enum CoordinatorErrorKind {
    /// The coordinator has moved, or is about to.
    case wrongCoordinator
    /// The member has lost its partitions.
    case fenced
    /// The request can be retried unchanged.
    case transient
    case permanent

    init(_ error: Failure) {
        switch error.code {
        case .unknownMemberID, .fencedMemberEpoch:
            self = .fenced
        case .staleMemberEpoch, .rebalanceInProgress, .unreleasedInstanceID,
            .coordinatorNotAvailable, .coordinatorLoadInProgress:
            self = .transient
        default:
            self =
                switch FailureKind(error) {
                case .permanent: .permanent
                case .transient: .transient
                case .wrongServer: .wrongCoordinator
                }
        }
    }
}

/// A member's stream to its group coordinator, which maintains the membership independently of the application.
///
/// All members of a client share one dedicated connection per coordinator, so that no other traffic delays them.
///
/// The phases are *discovering* the coordinator, *joining*, *joined*, and *backing off* before a retry; it is *closed*
/// before `open` and after `close`. While it is not joined, the member keeps consuming until its lease expires.
final class CoordinatorConnection: @unchecked Sendable {
    // Sendable: all mutable state is confined to the client's event loop.

    private struct Connection {
        let client: RPCClient
        let stream: ClientStream
        let since: NIODeadline

        var lastContact: NIODeadline { max(client.lastContact ?? since, since) }
    }

    private enum Phase {
        case closed
        case discovering
        case joining(Connection)
        case joined(Connection)
        case backingOff(Scheduled<Void>)
    }

    private let core: ClientCore
    private let group: String
    weak var delegate: (any CoordinatorConnectionDelegate)?
    private var lease: MemberLease
    private var phase = Phase.closed
    /// Incremented with each phase, so that callbacks of earlier phases are ignored.
    private var generation = 0
    private var failures = 0
    /// The pending unary requests, which are cancelled together with the stream.
    private var calls: [UInt64: CallToken] = [:]
    private var callCount: UInt64 = 0
    private var isOpen = false
    private var nextCheckAt = NIODeadline.uptimeNanoseconds(0)

    private static let backoff = Backoff.jittered(initial: .milliseconds(10), limit: .seconds(1))

    init(core: ClientCore, group: String, sessionTimeout: Duration) {
        self.core = core
        self.group = group
        lease = MemberLease(sessionTimeout: sessionTimeout)
    }

    private var heartbeatInterval: Duration { lease.sessionTimeout / 5 }

    /// Joins the group and keeps rejoining until `close`.
    func open() {
        guard case .closed = phase else { return }
        isOpen = true
        nextCheckAt = core.now + .init(heartbeatInterval)
        findCoordinator()
    }

    /// Closes the stream, which signals to the coordinator that the member has left.
    func close() {
        lease.end()
        publishLease()
        endPhase()
        isOpen = false
    }

    var isJoined: Bool { if case .joined = phase { true } else { false } }

    /// A lower bound for the time of the coordinator's last contact with the member.
    var lastContact: NIODeadline {
        switch phase {
        case .joining(let connection), .joined(let connection): connection.lastContact
        case .closed, .discovering, .backingOff: core.now
        }
    }

    /// Sends a request on the member's connection, or returns false if the member is not joined.
    func call<Response: Message & Sendable>(
        _ method: String, _ request: some Message, timeout: Duration,
        _ completion: @escaping @Sendable (Result<Response, Failure>) -> Void
    ) -> Bool {
        guard case .joined(let connection) = phase else { return false }
        return call(connection, method, request, timeout: timeout, completion)
    }

    /// Sends Leave if there is a connection, and calls `done` on completion.
    ///
    /// Further events on the stream are ignored.
    func leave(_ memberID: String, done: @escaping @Sendable () -> Void) {
        let connection: Connection
        switch phase {
        case .joining(let current), .joined(let current): connection = current
        case .closed, .discovering, .backingOff: return done()
        }
        generation += 1
        var request = WireLeaveGroupRequest()
        request.group = group
        request.memberID = memberID
        let isCalled = call(connection, "Leave", request, timeout: .seconds(2)) {
            (_: Result<WireLeaveGroupResponse, Failure>) in done()
        }
        if !isCalled { done() }
    }

    private func call<Response: Message & Sendable>(
        _ connection: Connection, _ method: String, _ request: some Message, timeout: Duration,
        _ completion: @escaping @Sendable (Result<Response, Failure>) -> Void
    ) -> Bool {
        guard let bytes = try? ByteBuffer.encoding(request) else { return false }
        callCount += 1
        let number = callCount
        calls[number] = connection.client.unary(
            Self.path(method), [bytes], timeout: timeout
        ) { result in
            self.calls[number] = nil
            completion(
                result.flatMap { bytes in
                    do throws(Failure) {
                        return .success(try bytes.decoding(Response.self))
                    } catch {
                        return .failure(error)
                    }
                })
        }
        return true
    }

    static func path(_ method: String) -> String { MethodPath.groups + method }

    // MARK: Phases

    /// Cancels the current phase's timer, stream and requests.
    private func endPhase() {
        let last = phase
        phase = .closed
        generation += 1
        switch last {
        case .joining(let connection), .joined(let connection):
            let calls = calls
            self.calls = [:]
            for call in calls.values { call.cancel() }
            connection.stream.cancel()
        case .backingOff(let timer): timer.cancel()
        case .closed, .discovering: break
        }
    }

    private func findCoordinator() {
        endPhase()
        phase = .discovering
        let number = generation
        Task { [core, group] in
            var request = WireFindCoordinatorRequest()
            request.group = group
            let result: Result<WireFindCoordinatorResponse, MillraceError>
            do throws(MillraceError) {
                result = .success(
                    try await core.callAnyBroker(Self.path("FindCoordinator"), request))
            } catch {
                result = .failure(error)
            }
            core.eventLoop.execute {
                if self.generation == number { self.foundCoordinator(result) }
            }
        }
    }

    private func foundCoordinator(_ result: Result<WireFindCoordinatorResponse, MillraceError>) {
        switch result {
        case .success(let response):
            guard (1...65535).contains(response.broker.port), !response.broker.host.isEmpty else {
                return backOff()
            }
            join(BrokerAddress(host: response.broker.host, port: Int(response.broker.port)))
        case .failure(let error):
            if error.isRetriable { backOff() } else { fail(error) }
        }
    }

    private func join(_ address: BrokerAddress) {
        endPhase()
        let client = core.connection(to: address, for: .members(session: lease.sessionTimeout))
        client.sendPings(every: heartbeatInterval)
        join(by: client)
    }

    /// Rejoins on the same connection to get a new member epoch, which fences delayed requests of the old epoch.
    func renewEpoch() {
        if case .joined(let connection) = phase { join(by: connection.client) }
    }

    private func join(by client: RPCClient) {
        guard let delegate, let request = try? ByteBuffer.encoding(delegate.joinRequest()) else {
            return endPhase()
        }
        generation += 1
        let number = generation
        let since = core.now
        let stream = client.serverStream(Self.path("Join"), [request]) { bytes in
            if self.generation == number { self.received(bytes) }
        } onEnd: { error in
            if self.generation == number { self.ended(error) }
        }
        phase = .joining(Connection(client: client, stream: stream, since: since))
    }

    private func received(_ bytes: ByteBuffer) {
        switch phase {
        case .joining(let connection):
            phase = .joined(connection)
            failures = 0
            lease.joined(at: connection.since)
            connection.stream.consume(bytes.readableBytes)
        case .joined(let connection):
            connection.stream.consume(bytes.readableBytes)
        case .closed, .discovering, .backingOff:
            return
        }
        do throws(Failure) {
            delegate?.received(try bytes.decoding(WireGroupEvent.self))
            // Publish the lease after the event, which may have revoked partitions with buffered records.
            publishLease()
        } catch {
            ended(error)
        }
    }

    private func ended(_ error: Failure?) {
        let error =
            error
            ?? Failure(.notCoordinator, "the coordinator of group '\(group)' closed the stream")
        // The coordinator may have seen the same disconnect and reassigned the partitions.
        if error.isConnectionFailure { lease.suspend() }
        publishLease()
        handleError(error)
    }

    /// Handles the failure of a member's unary request, which the caller retries if appropriate.
    func callFailed(_ error: Failure) {
        switch CoordinatorErrorKind(error) {
        case .fenced, .permanent:
            handleError(error)
        case .wrongCoordinator where !error.isConnectionFailure:
            reconnect()
        case .wrongCoordinator, .transient:
            // A lost connection also ends the stream, which is handled there.
            break
        }
    }

    private func handleError(_ error: Failure) {
        guard isOpen, !core.isClosed else { return }
        switch CoordinatorErrorKind(error) {
        case .fenced:
            rejoin(because: MillraceError(error))
        case .permanent:
            fail(MillraceError(error))
        case .wrongCoordinator, .transient:
            core.configuration.onRetry?(MillraceError(error))
            backOff()
        }
    }

    /// Drops all partitions and rejoins as a new member.
    func rejoin(because error: MillraceError) {
        lease.end()
        publishLease()
        endPhase()
        core.configuration.onRetry?(error)
        delegate?.fenced(error)
        backOff()
    }

    private func fail(_ error: MillraceError) {
        close()
        delegate?.failed(error)
    }

    private func backOff() {
        endPhase()
        // The delegate may have called `close`.
        guard isOpen else { return }
        failures += 1
        let number = generation
        phase = .backingOff(
            core.eventLoop.scheduleTask(in: .init(Self.backoff.delay(after: failures))) {
                // The loop still runs a timer that was cancelled by another timer with the same deadline.
                guard self.generation == number else { return }
                // Drop the timer first, because cancelling a fired timer makes the loop search all timers.
                self.phase = .closed
                self.findCoordinator()
            })
    }

    // MARK: Lease

    /// Renews or expires the lease.
    ///
    /// The client's shared tick calls this, because a loop may have thousands of members.
    func checkLease(now: NIODeadline) {
        guard isOpen, now >= nextCheckAt else { return }
        nextCheckAt = now + .init(heartbeatInterval)
        // M7: an expired lease is never renewed, because the partitions may have been reassigned.
        if lease.isExpired(now: now) {
            return rejoin(
                because: MillraceError(
                    .requestTimedOut,
                    "the coordinator of group '\(group)' was unreachable for the session timeout"
                        + " (\(lease.sessionTimeout)); the member has lost its partitions and is rejoining"
                ))
        }
        switch phase {
        case .joined(let connection):
            lease.renew(at: connection.lastContact)
            if isUnresponsive(connection, now) { disconnectIfUnresponsive(connection) }
        case .joining(let connection):
            let timeout = TimeAmount(core.configuration.requestTimeout)
            if isUnresponsive(connection, now) {
                disconnectIfUnresponsive(connection)
            } else if connection.since + timeout < now {
                reconnect()
            }
        case .closed, .discovering, .backingOff:
            break
        }
        publishLease()
    }

    private func isUnresponsive(_ connection: Connection, _ now: NIODeadline) -> Bool {
        connection.lastContact + .init(lease.sessionTimeout / 2) < now
    }

    /// Closes an unresponsive connection, so that all of its members reconnect.
    ///
    /// The check is delayed, because a response may be waiting in the socket if this process was paused.
    private func disconnectIfUnresponsive(_ connection: Connection) {
        let number = generation
        core.eventLoop.scheduleTask(in: .milliseconds(100)) {
            guard self.generation == number, self.isUnresponsive(connection, self.core.now) else {
                return
            }
            self.reconnect()
            self.core.disconnect(connection.client)
        }
    }

    /// Rejoins on a new stream before the lease expires.
    ///
    /// The coordinator may remove the member when the old stream ends, so delivery is suspended until it responds.
    private func reconnect() {
        lease.suspend()
        publishLease()
        backOff()
    }

    private func publishLease() { delegate?.leaseChanged(until: lease.validUntil) }
}
