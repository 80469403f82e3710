internal import Essentials
internal import NIOCore
internal import Protocol
internal import RPC
internal import SwiftProtobuf

/// What a member is told of its coordinator, on the client's loop.
protocol CoordinatorLinkDelegate: AnyObject {
    /// What to join with now.
    func joinRequest() -> WireJoinGroupRequest
    func received(_ event: WireGroupEvent)
    /// Records may be given to the reader until then.
    func mayGive(until deadline: NIODeadline)
    /// The member is not in the group any more, or has to take that for granted: it joins anew.
    func expelled(_ error: MillraceError)
    /// No retry helps.
    func failed(_ error: MillraceError)
}

/// What an answer of a group's coordinator means for a member.
enum CoordinatorFault {
    /// Another broker coordinates the group, or will soon.
    case elsewhere
    /// The member has lost what it had.
    case expelled
    /// The same call will succeed in a moment.
    case passing
    case permanent

    init(_ error: Failure) {
        switch error.code {
        case .unknownMemberID, .fencedMemberEpoch:
            self = .expelled
        case .staleMemberEpoch, .rebalanceInProgress, .unreleasedInstanceID,
            .coordinatorNotAvailable, .coordinatorLoadInProgress:
            self = .passing
        default:
            self =
                switch FailureKind(error) {
                case .permanent: .permanent
                case .transient: .passing
                case .wrongServer: .elsewhere
                }
        }
    }
}

/// A member's way to the coordinator of its group: a stream that keeps it in the group, whatever its reader does.
///
/// The members of a client share a connection to each coordinator, with nothing else on it that they could wait for.
///
/// It is *finding* the coordinator, *joining*, *joined*, or *pausing* before it begins again; *closed* before
/// `open` and after `close`. Whenever it is not joined, the member reads on for as long as its lease lasts.
final class CoordinatorLink: @unchecked Sendable {
    // Sendable: everything mutable is touched on the client's event loop only.

    private struct Connection {
        let client: RPCClient
        let stream: ClientStream
        let since: NIODeadline

        var lastContact: NIODeadline { max(client.lastContact ?? since, since) }
    }

    private enum Phase {
        case closed
        case finding
        case joining(Connection)
        case joined(Connection)
        case pausing(Scheduled<Void>)
    }

    private let core: ClientCore
    private let group: String
    weak var delegate: (any CoordinatorLinkDelegate)?
    private var lease: MemberLease
    private var phase = Phase.closed
    /// Rises with every connection, so that what an earlier one brings is told apart.
    private var phaseNumber = 0
    private var failures = 0
    /// The member's calls beside its stream; they end with it.
    private var calls: [UInt64: CallToken] = [:]
    private var callCount: UInt64 = 0
    /// Between `open` and `close`.
    private var isOpen = false
    private var nextLook = NIODeadline.uptimeNanoseconds(0)

    private static let backoff = Backoff.jittered(initial: .milliseconds(10), limit: .seconds(1))

    init(core: ClientCore, group: String, sessionTimeout: Duration) {
        self.core = core
        self.group = group
        lease = MemberLease(session: sessionTimeout)
    }

    /// How often the coordinator and this client make sure that the other one is there.
    private var pace: Duration { lease.session / 5 }

    /// Joins the group, and stays in it until `close`.
    func open() {
        guard case .closed = phase else { return }
        isOpen = true
        nextLook = core.now + .init(pace)
        find()
    }

    /// Ends the stream, which tells the coordinator that the member is gone.
    func close() {
        lease.end()
        tellLease()
        endPhase()
        isOpen = false
    }

    var isJoined: Bool { if case .joined = phase { true } else { false } }

    /// The coordinator has certainly heard of the member since.
    var lastContact: NIODeadline {
        switch phase {
        case .joining(let connection), .joined(let connection): connection.lastContact
        case .closed, .finding, .pausing: core.now
        }
    }

    /// Calls the coordinator on the member's connection; false, without a call, while there is none.
    func call<Answer: Message & Sendable>(
        _ method: String, _ request: some Message, timeout: Duration,
        _ answered: @escaping @Sendable (Result<Answer, Failure>) -> Void
    ) -> Bool {
        guard case .joined(let connection) = phase else { return false }
        return call(connection, method, request, timeout: timeout, answered)
    }

    /// Tells the coordinator that the member goes, if there is a connection, and calls `done` when it knows.
    ///
    /// What the member's stream still brings is ignored.
    func leave(_ memberID: String, done: @escaping @Sendable () -> Void) {
        let connection: Connection
        switch phase {
        case .joining(let current), .joined(let current): connection = current
        case .closed, .finding, .pausing: return done()
        }
        phaseNumber += 1
        var request = WireLeaveGroupRequest()
        request.group = group
        request.memberID = memberID
        let isCalled = call(connection, "Leave", request, timeout: .seconds(2)) {
            (_: Result<WireLeaveGroupResponse, Failure>) in done()
        }
        if !isCalled { done() }
    }

    private func call<Answer: Message & Sendable>(
        _ connection: Connection, _ method: String, _ request: some Message, timeout: Duration,
        _ answered: @escaping @Sendable (Result<Answer, Failure>) -> Void
    ) -> Bool {
        guard let bytes = try? ByteBuffer.encoding(request) else { return false }
        callCount += 1
        let number = callCount
        calls[number] = connection.client.unary(
            Self.path(method), [bytes], timeout: timeout
        ) { result in
            self.calls[number] = nil
            answered(
                result.flatMap { bytes in
                    do throws(Failure) {
                        return .success(try bytes.decoding(Answer.self))
                    } catch {
                        return .failure(error)
                    }
                })
        }
        return true
    }

    static func path(_ method: String) -> String { MethodPath.groups + method }

    // MARK: Phases

    /// Gives up what the present phase waits for, and the member's stream and calls if there are any.
    private func endPhase() {
        let last = phase
        phase = .closed
        phaseNumber += 1
        switch last {
        case .joining(let connection), .joined(let connection):
            let calls = calls
            self.calls = [:]
            for call in calls.values { call.cancel() }
            connection.stream.cancel()
        case .pausing(let timer): timer.cancel()
        case .closed, .finding: break
        }
    }

    private func find() {
        endPhase()
        phase = .finding
        let number = phaseNumber
        Task { [core, group] in
            var request = WireFindCoordinatorRequest()
            request.group = group
            let result: Result<WireFindCoordinatorResponse, MillraceError>
            do throws(MillraceError) {
                result = .success(try await core.callAny(Self.path("FindCoordinator"), request))
            } catch {
                result = .failure(error)
            }
            core.eventLoop.execute {
                if self.phaseNumber == number { self.found(result) }
            }
        }
    }

    private func found(_ result: Result<WireFindCoordinatorResponse, MillraceError>) {
        switch result {
        case .success(let answer):
            guard (1...65535).contains(answer.broker.port), !answer.broker.host.isEmpty else {
                return pause()
            }
            join(BrokerAddress(host: answer.broker.host, port: Int(answer.broker.port)))
        case .failure(let error):
            if error.isRetriable { pause() } else { fail(error) }
        }
    }

    private func join(_ address: BrokerAddress) {
        endPhase()
        let client = core.connection(to: address, for: .members(session: lease.session))
        client.confirmContact(every: pace)
        join(by: client)
    }

    /// Joins again by the same connection, which gives the member a new epoch.
    ///
    /// By that the coordinator knows calls from before that reach it late, and refuses them.
    func renewEpoch() {
        if case .joined(let connection) = phase { join(by: connection.client) }
    }

    private func join(by client: RPCClient) {
        guard let delegate, let request = try? ByteBuffer.encoding(delegate.joinRequest()) else {
            return endPhase()
        }
        phaseNumber += 1
        let number = phaseNumber
        let since = core.now
        let stream = client.serverStream(Self.path("Join"), [request]) { bytes in
            if self.phaseNumber == number { self.received(bytes) }
        } onEnd: { error in
            if self.phaseNumber == number { self.ended(error) }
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
        case .closed, .finding, .pausing:
            return
        }
        do throws(Failure) {
            delegate?.received(try bytes.decoding(WireGroupEvent.self))
            // The lease is told after the event, which may have taken away partitions whose records wait.
            tellLease()
        } catch {
            ended(error)
        }
    }

    private func ended(_ error: Failure?) {
        let error =
            error
            ?? Failure(.notCoordinator, "the coordinator of group '\(group)' has ended a stream")
        // Without a word from the coordinator it may have seen the same, and have given everything away.
        if error.isConnectionFailure { lease.hold() }
        tellLease()
        trouble(error)
    }

    /// A call that was made for the member has failed, and is going to be made again if that can help.
    func callFailed(_ error: Failure) {
        switch CoordinatorFault(error) {
        case .expelled, .permanent:
            trouble(error)
        case .elsewhere where !error.isConnectionFailure:
            leaveConnection()
        case .elsewhere, .passing:
            // If the connection is lost, the member's stream ends too.
            break
        }
    }

    private func trouble(_ error: Failure) {
        guard isOpen, !core.isClosed else { return }
        switch CoordinatorFault(error) {
        case .expelled:
            rejoin(because: MillraceError(error))
        case .permanent:
            fail(MillraceError(error))
        case .elsewhere, .passing:
            core.configuration.onRetry?(MillraceError(error))
            pause()
        }
    }

    /// The member has nothing any more, and joins anew.
    func rejoin(because error: MillraceError) {
        lease.end()
        tellLease()
        endPhase()
        core.configuration.onRetry?(error)
        delegate?.expelled(error)
        pause()
    }

    private func fail(_ error: MillraceError) {
        close()
        delegate?.failed(error)
    }

    private func pause() {
        endPhase()
        // What the delegate was told may have made it close.
        guard isOpen else { return }
        failures += 1
        let number = phaseNumber
        phase = .pausing(
            core.eventLoop.scheduleTask(in: .init(Self.backoff.pause(after: failures))) {
                // The loop runs a timer that was cancelled by another one of the same moment.
                guard self.phaseNumber == number else { return }
                // The phase drops this timer, because cancelling one that has fired makes the loop search all timers.
                self.phase = .closed
                self.find()
            })
    }

    // MARK: The lease

    /// Sees to the lease; called again and again.
    ///
    /// There may be thousands of members on one loop, so none has a timer for this.
    func look(now: NIODeadline) {
        guard isOpen, now >= nextLook else { return }
        nextLook = now + .init(pace)
        // Once it is over it stays over: the coordinator may have given the partitions away since.
        if lease.isOver(now: now) {
            return rejoin(
                because: MillraceError(
                    .requestTimedOut,
                    "the coordinator of group '\(group)' could not be reached for a session timeout"
                        + " (\(lease.session)); the partitions are lost, and the member joins again"
                ))
        }
        switch phase {
        case .joined(let connection):
            lease.heard(at: connection.lastContact)
            if isSilent(connection, now) { giveUpUnlessHeard(connection) }
        case .joining(let connection):
            let patience = TimeAmount(core.configuration.requestTimeout)
            if isSilent(connection, now) {
                giveUpUnlessHeard(connection)
            } else if connection.since + patience < now {
                leaveConnection()
            }
        case .closed, .finding, .pausing:
            break
        }
        tellLease()
    }

    private func isSilent(_ connection: Connection, _ now: NIODeadline) -> Bool {
        connection.lastContact + .init(lease.session / 2) < now
    }

    /// Joins again by another connection, as do all members on this one.
    ///
    /// If this process was held up, the coordinator's answer may wait at the socket: it is read first.
    private func giveUpUnlessHeard(_ connection: Connection) {
        let number = phaseNumber
        core.eventLoop.scheduleTask(in: .milliseconds(100)) {
            guard self.phaseNumber == number, self.isSilent(connection, self.core.now) else {
                return
            }
            self.leaveConnection()
            self.core.giveUp(connection.client)
        }
    }

    /// Joins again by another stream, while there is time.
    ///
    /// The coordinator may take the member for gone when this one ends, so nothing is given until it answers.
    private func leaveConnection() {
        lease.hold()
        tellLease()
        pause()
    }

    private func tellLease() { delegate?.mayGive(until: lease.givesUntil) }
}
