import Essentials
import HTTP2
import Logging
import NIOCore
import Network
import Telemetry

/// The server side of one connection, which starts calls and charges their memory to its account.
///
/// X1: a call is admitted by its header fields, and each message by its announced length, before memory is allocated.
/// Anything else is rejected unprocessed. The flow-control window is withheld only while complete requests of this
/// connection await their responses, so incomplete requests never wait for each other.
///
/// `@unchecked Sendable`: all state is confined to `eventLoop`.
final class ServerConnection: @unchecked Sendable {
    private enum Lifecycle {
        case starting
        case running(any CallTransport)
        case ended
    }

    let limits: RPCLimits
    let eventLoop: any EventLoop
    let caller: Caller
    let authenticator: (any CallAuthenticator)?
    /// The last valid `authorization` header, and the caller that it authenticated.
    private var lastAuthentication: (header: String, caller: Caller)?
    /// The challenge that the client has yet to respond to.
    private var challenge: CallChallenge?
    /// The number of calls whose authentication is deferred.
    var deferredCalls = 0
    /// The start time of the last throttled call that keeps its order.
    var lastThrottledStart: NIODeadline?
    var isRevocationCheckScheduled = false
    private let routes: RouteTable
    private let nodeRoutes: Set<Int>
    /// Released when the connection has ended.
    private var port: PortConnection?
    let memory: MemoryAccount
    let unsent: UnsentBytesHandler
    private var isAuthenticated = false
    private var isMarkedAsNode = false
    private var requestStallCheck: Scheduled<Void>?
    private var largeBodyCheck: Scheduled<Void>?
    private let logger: Logger
    let meter: CallMeter
    let log: CallLog
    private let deadlines: DeadlineQueue
    private var lifecycle = Lifecycle.starting
    /// The bytes of complete requests whose calls have not ended.
    private var completeBytes = 0
    /// Received bytes whose flow-control window has not been returned.
    private var withheldBytes = 0
    /// The number of open calls with each silence limit.
    private var silenceLimits: [Duration: Int] = [:]
    /// Called when the connection has ended.
    var endHandlers: [@Sendable () -> Void] = []

    init(
        routes: RouteTable, nodeRoutes: Set<Int>, limits: RPCLimits, meter: CallMeter,
        log: CallLog, authenticator: (any CallAuthenticator)?, port: PortConnection, logger: Logger
    ) {
        self.log = log
        self.authenticator = authenticator
        self.meter = meter
        self.nodeRoutes = nodeRoutes
        self.routes = routes
        self.limits = limits
        self.logger = logger
        self.port = port
        caller = port.caller
        memory = port.memory
        unsent = UnsentBytesHandler(port.memory)
        eventLoop = port.channel.eventLoop
        deadlines = DeadlineQueue(eventLoop: eventLoop)
        classify(caller)
    }

    var transport: (any CallTransport)? {
        if case .running(let connection) = lifecycle { connection } else { nil }
    }

    var hasEnded: Bool {
        if case .ended = lifecycle { true } else { false }
    }

    func changeSilenceLimit(of call: ServerCall, to limit: Duration?) {
        guard limit != call.silenceLimit else { return }
        if let old = call.silenceLimit, let count = silenceLimits[old] {
            silenceLimits[old] = count > 1 ? count - 1 : nil
        }
        call.silenceLimit = limit
        if let limit { silenceLimits[limit, default: 0] += 1 }
        transport?.limitSilence(to: silenceLimits.keys.min())
    }

    /// Authenticates the caller of a request; the reply is for a request that is part of a handshake.
    func identify(_ head: RequestHead) throws(Failure) -> (Caller, reply: String?) {
        var caller = caller
        var reply: String?
        if let authenticator, let header = head.authorization {
            if let lastAuthentication, lastAuthentication.header.hasSameBytes(as: header),
                authenticator.isCurrent(lastAuthentication.caller)
            {
                caller = lastAuthentication.caller
            } else if let pending = challenge, header.hasPrefix(pending.responsePrefix) {
                challenge = nil
                do throws(Failure) {
                    let (known, proof) = try pending.verify(header)
                    (caller, reply) = (known, proof)
                } catch {
                    // A deferred call presents its response again.
                    if error.retryDelayMilliseconds != nil { challenge = pending }
                    throw error
                }
                lastAuthentication = (header, caller)
            } else if let new = try authenticator.challenge(caller, authorization: header) {
                (challenge, reply) = (new, new.message)
            } else {
                caller = try authenticator.identify(caller, authorization: header)
                lastAuthentication = (header, caller)
            }
        }
        classify(caller)
        caller.clientID = head.clientID
        return (caller, reply)
    }

    // MARK: Memory budget

    /// Marks the account as authenticated, or as a node's, once the caller is known.
    private func classify(_ caller: Caller) {
        if caller.isNode, !isMarkedAsNode {
            (isMarkedAsNode, isAuthenticated) = (true, true)
            memory.exemptFromEviction()
            port?.markAsNode()
        } else if !isAuthenticated, authenticator?.isUnauthenticated(caller) != true {
            isAuthenticated = true
            memory.authenticate()
        }
    }

    /// Returns the flow-control window of `count` received bytes, now or when calls have completed.
    func received(_ count: Int) {
        withheldBytes += count
        returnWindow()
    }

    /// Counts `count` more bytes, or fewer, of complete requests.
    func adjustCompleteRequestBytes(by count: Int) {
        completeBytes += count
        returnWindow()
    }

    private func returnWindow() {
        guard withheldBytes > 0, completeBytes <= limits.maxBufferedRequestBytes,
            completeBytes <= limits.streamWindow || !memory.isUnderPressure
        else { return }
        let count = withheldBytes
        withheldBytes = 0
        transport?.consume(count)
    }

    func closed(_ call: ServerCall) {
        deadlines.remove(call)
        changeSilenceLimit(of: call, to: nil)
    }

    // MARK: Transport events

    func started(_ transport: any CallTransport) { lifecycle = .running(transport) }

    func begin(on stream: any CallStream) {
        let head = RequestHead(stream.headers, routes: routes)
        let call = ServerCall(stream: stream, head: head, connection: self)
        stream.attach(call)
        deadlines.add(call)
        call.begin(head)
        if !call.isClosed, let route = head.route, nodeRoutes.contains(route.number) {
            // X2: clients cannot starve nodes. The caller was admitted to a node-only method, so it uses that pool.
            call.pool = .nodes
            unsent.isCounting = false
            port?.markAsNode()
        }
        if let port, port.isOnProbation {
            stream.refuse(call)
            return eventLoop.execute { port.channel.close(promise: nil) }
        }
        guard call.admitHeaders() else { return stream.refuse(call) }
        scheduleRequestStallCheck()
    }

    /// Checks each large incoming message for a stall by its own progress, which other calls cannot make up for.
    func scheduleLargeBodyCheck() {
        guard largeBodyCheck == nil, !hasEnded else { return }
        largeBodyCheck = eventLoop.scheduleTask(in: .seconds(1)) { [self] in
            largeBodyCheck = nil
            let calls = transport?.calls ?? []
            // Long polls are no excuse: a client could use them to have its own window withheld.
            let isBackpressured =
                withheldBytes > 0 && calls.contains { $0.heldMemory.isProduce && !$0.isClosed }
            for call in calls where call.heldMemory.progress != nil {
                call.failIfStalled(isBackpressured: isBackpressured)
                scheduleLargeBodyCheck()
            }
        }
    }

    /// Fails requests that have stopped arriving, which would otherwise hold their memory and connection forever.
    private func scheduleRequestStallCheck() {
        guard requestStallCheck == nil, !hasEnded else { return }
        requestStallCheck = eventLoop.scheduleTask(in: TimeAmount(limits.requestStallTimeout)) {
            [self] in
            requestStallCheck = nil
            for call in transport?.calls ?? [] where call.phase == .receiving {
                // A client whose window is withheld is not stalled.
                if let before = call.bytesAtLastCheck, call.receivedBytes < before + 1024,
                    withheldBytes == 0
                {
                    call.fail(
                        Failure(.requestTimedOut, "the request has stopped arriving; send it again")
                    )
                    call.stream.reset(.cancel)
                } else {
                    call.bytesAtLastCheck = withheldBytes == 0 ? call.receivedBytes : nil
                    scheduleRequestStallCheck()
                }
            }
        }
    }

    /// - Parameter reason: `nil` if this end closed the connection.
    func ended(_ reason: String?) {
        lifecycle = .ended
        deadlines.cancelAll()
        requestStallCheck?.cancel()
        largeBodyCheck?.cancel()
        port = nil
        let handlers = endHandlers
        endHandlers = []
        for handler in handlers { handler() }
        guard let reason else { return }
        logger.debug(
            "connection closed", metadata: ["peer": "\(caller.address)", "reason": "\(reason)"])
    }
}

extension ServerConnection: ServedConnection {
    var isBusy: Bool { transport?.isBusy ?? false }

    var requestSequence: Int { transport?.callSequence ?? 0 }

    func shutDownGracefully() { transport?.shutDownGracefully() }

    func renew() { if transport is HTTP2Connection { shutDownGracefully() } }
}

extension ServerConnection: HTTP2ConnectionDelegate {
    func connectionStarted(_ connection: HTTP2Connection) { started(connection) }

    func connection(_ connection: HTTP2Connection, opened stream: HTTP2Stream) {
        begin(on: stream)
    }

    func connection(_ connection: HTTP2Connection, overheadChangedBy bytes: Int) {
        memory.take(bytes)
    }

    func connectionCapacityChanged(_ connection: HTTP2Connection) {}

    func connection(_ connection: HTTP2Connection, closed stream: HTTP2Stream) {}

    func connectionEnded(_ connection: HTTP2Connection, _ end: HTTP2ConnectionEnd) {
        switch end {
        case .local: ended(nil)
        case .peer, .network, .keepAliveTimeout, .protocolViolation: ended("\(end)")
        }
    }
}
