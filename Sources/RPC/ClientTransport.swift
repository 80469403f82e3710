internal import Essentials
internal import HTTP2
internal import Logging
internal import NIOCore
internal import NIOPosix
internal import Port

#if canImport(Glibc)
    internal import Glibc
#endif

/// A client's connection and the calls that wait for one.
///
/// States: *idle*, until a call wants a connection; *connecting*; *connected*, which ends with the
/// connection or with its GOAWAY (calls on it go on); *backing off* after a failed attempt; *closed*.
///
/// When packets vanish silently, TCP sends again ever more rarely, and goes on long after the network is
/// mended. So a connection on which a call got no answer in time takes no new calls: the next one begins
/// another connection, which is there as soon as the network is. Other calls still get their answers on
/// the old one. In the same way another connection begins when the peer takes no more calls on this one, and none of
/// them ends.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
final class ClientTransport: @unchecked Sendable {
    private enum State {
        case idle
        case connecting
        case connected(HTTP2Connection)
        case backingOff(Scheduled<Void>)
        case closed
    }

    let address: String
    let limits: RPCLimits
    let credentials: CallCredentials
    private let host: String
    private let port: Int
    private let eventLoop: any EventLoop
    private let logger: Logger
    private let deadlines: DeadlineQueue
    private let onDisconnect: @Sendable () -> Void

    private var state = State.idle
    private var waiting = CircularBuffer<ClientCall>()
    /// Attempts to connect that failed since a peer last spoke HTTP/2 with this client.
    private var failures = 0
    /// Rises with each part of an answer to any call.
    ///
    /// If it has not changed since a call was sent, the peer has been silent all that time.
    private(set) var answerCount = 0
    /// The last connection that was given up because a call got no answer; earlier calls still wait for
    /// theirs on it.
    private var suspect: HTTP2Connection?
    /// Whether the next connection has to show that the peer can be reached at all.
    private var hasLostContact = false
    /// Connections that take no new calls and end with their last one.
    private var draining: [HTTP2Connection] = []
    /// How many calls the peer takes on a new connection, until it says so there: as many as on the last one.
    private var maxOpenStreams = 100
    /// `makeRoomSoon` was called, and has not looked yet.
    private var isRoomDue = false
    /// How often to make sure that the peer hears of this end.
    private var contactPace: Duration?
    /// The unchanging header fields of each method.
    private var templates: [String: HTTP2Headers] = [:]

    /// Calls that are not done.
    private var running = 0
    /// The client was dropped, so there will be no new calls; the connection is closed with the last running
    /// one.
    private var isAbandoned = false

    private static let backoff = Backoff(
        initial: .milliseconds(100), limit: .seconds(1), jitter: 0.5)
    /// A peer that answered before answers an attempt to connect within this, or its packets are lost.
    private static let reconnectTimeout = Duration.seconds(1)
    /// If a call with a shorter timeout gets no answer, that proves nothing about its connection.
    private static let leastSilence = Duration.milliseconds(250)
    private static let maxTemplates = 256

    init(
        host: String, port: Int, eventLoop: any EventLoop, limits: RPCLimits,
        credentials: CallCredentials, logger: Logger,
        onDisconnect: @escaping @Sendable () -> Void
    ) {
        self.host = host
        self.port = port
        self.eventLoop = eventLoop
        self.limits = limits
        self.credentials = credentials
        self.logger = logger
        self.onDisconnect = onDisconnect
        address = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        deadlines = DeadlineQueue(eventLoop: eventLoop)
    }

    // MARK: Calls

    func start(_ call: ClientCall) {
        // The call may have been cancelled on its way to this event loop.
        guard !call.isDone else { return }
        call.attach(to: self)
        running += 1
        if case .closed = state {
            refuse(call, Failure(status: .cancelled, "the client is closed", isUnprocessed: true))
            return
        }
        deadlines.add(call)
        if waiting.isEmpty, open(call) { return }
        wait(call)
    }

    /// Lets the call wait for room, or for a connection.
    func wait(_ call: ClientCall) {
        guard waiting.count < limits.maxWaitingCalls else {
            refuse(
                call,
                Failure(
                    status: .resourceExhausted, code: .throttlingQuotaExceeded,
                    "\(waiting.count) calls wait for a connection to \(address) already",
                    isUnprocessed: true))
            return
        }
        waiting.append(call)
        switch state {
        case .idle: connect()
        case .connected: makeRoomSoon()
        case .connecting, .backingOff, .closed: break
        }
    }

    /// Fails the call in a later turn, so that no completion runs inside the call that starts it.
    private func refuse(_ call: ClientCall, _ error: Failure) {
        eventLoop.execute { call.fail(error) }
    }

    func done(_ call: ClientCall) {
        deadlines.remove(call)
        running -= 1
        if isAbandoned, running == 0 { close() }
    }

    func confirmContact(every interval: Duration) {
        guard contactPace != interval else { return }
        contactPace = interval
        for connection in openConnections { connection.confirmContact(every: interval) }
    }

    func confirmContact(within interval: Duration) {
        for connection in openConnections { connection.confirmContact(within: interval) }
    }

    /// Of several connections the one that was silent for longest counts, as each may carry calls.
    var lastContact: NIODeadline? { openConnections.compactMap(\.lastContact).min() }

    var silentSince: NIODeadline? { openConnections.compactMap(\.silentSince).min() }

    /// How quickly the newest connection's peer answers PINGs.
    var contactDelay: Duration? {
        if case .connected(let connection) = state { connection.contactDelay } else { nil }
    }

    private var openConnections: [HTTP2Connection] {
        if case .connected(let connection) = state { draining + [connection] } else { draining }
    }

    func abandon() {
        isAbandoned = true
        if running == 0 { close() }
    }

    private func open(_ call: ClientCall) -> Bool {
        guard case .connected(let connection) = state,
            connection.streams.count
                < (connection.hasPeerSettings ? connection.maxOpenStreams : maxOpenStreams)
        else { return false }
        return call.open(on: connection, headers(of: call))
    }

    private func openWaiting() {
        while let call = waiting.first {
            guard call.isDone || open(call) else { return makeRoomSoon() }
            waiting.removeFirst()
        }
    }

    private func failWaiting(_ error: Failure) {
        let calls = waiting
        waiting = CircularBuffer()
        for call in calls {
            call.fail(error)
        }
    }

    /// Begins another connection if the call that has waited for longest gets no room for some time.
    private func makeRoomSoon() {
        guard !isRoomDue, let first = waiting.first else { return }
        isRoomDue = true
        eventLoop.scheduleTask(in: .init(limits.maxWaitForRoom)) {
            self.isRoomDue = false
            guard case .connected(let connection) = self.state, let next = self.waiting.first else {
                return
            }
            guard next === first, !next.isDone, connection.hasPeerSettings else {
                return self.makeRoomSoon()
            }
            // This also tells this transport that the connection takes no new calls.
            connection.shutDownGracefully()
        }
    }

    private func headers(of call: ClientCall) -> HTTP2Headers {
        var list = template(call.path, call.encoding)
        if let timeout = call.timeout {
            let milliseconds = max(1, min(timeout.milliseconds, 99_999_999))
            switch call.encoding {
            case .protobuf: list.add("grpc-timeout", "\(milliseconds)m")
            case .json: list.add("connect-timeout-ms", "\(milliseconds)")
            }
        }
        if let authorization = credentials.authorization {
            list.add("authorization", authorization())
        }
        for (name, value) in call.headers {
            list.add(name.lowercased(), value)
        }
        return list
    }

    private func template(_ path: String, _ encoding: PayloadEncoding) -> HTTP2Headers {
        if encoding == .protobuf, let list = templates[path] { return list }
        var list = HTTP2Headers()
        list.reserve(fields: 10, bytes: 256)
        list.add(":method", "POST")
        list.add(":scheme", credentials.tls == nil ? "http" : "https")
        list.add(":authority", address)
        list.add(":path", path)
        if !credentials.clientID.isEmpty {
            list.add(CallCredentials.clientIDHeader, credentials.clientID)
        }
        switch encoding {
        case .protobuf:
            list.add("content-type", "application/grpc+proto")
            list.add("te", "trailers")
            if templates.count < Self.maxTemplates { templates[path] = list }
        case .json:
            list.add("content-type", "application/json")
        }
        return list
    }

    func heardAnswer() { answerCount &+= 1 }

    /// A call got no answer in time, and nothing else has come since it was sent.
    func missedAnswer(after timeout: Duration, on connection: HTTP2Connection) {
        guard case .connected(let current) = state, current === connection,
            timeout >= Self.leastSilence,
            // A peer that is only slow is not given one connection after the other.
            suspect == nil
        else { return }
        logger.debug("no answer in time; connecting anew", metadata: ["to": "\(address)"])
        suspect = connection
        hasLostContact = true
        // This also tells this transport that the connection takes no new calls.
        connection.shutDownGracefully()
    }

    // MARK: The connection

    private func connect() {
        state = .connecting
        let bootstrap = ClientBootstrap(group: eventLoop)
            .connectTimeout(
                TimeAmount(
                    hasLostContact
                        ? min(limits.connectTimeout, Self.reconnectTimeout) : limits.connectTimeout)
            )
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.writeBufferWaterMark, value: SocketOptions.writeBufferWaterMark)
            .channelOption(.recvAllocator, value: SocketOptions.recvAllocator)
            .channelOption(.maxMessagesPerRead, value: SocketOptions.maxMessagesPerRead)
        let attempt: EventLoopFuture<any Channel>
        if let address = try? SocketAddress(ipAddress: host, port: port) {
            attempt = bootstrap.connect(to: address)
        } else {
            attempt = bootstrap.connect(host: host, port: port)
        }
        attempt.hop(to: eventLoop).whenComplete { [eventLoop] result in
            switch result {
            case .success(let channel):
                self.secure(channel)
            case .failure(let error):
                // An attempt can fail at once, and no completion may run inside the call that starts it.
                eventLoop.execute { self.couldNotConnect(error) }
            }
        }
    }

    /// Calls wait for the end of the handshake, so that they hear why it has failed, and that nothing was sent.
    private func secure(_ channel: any Channel) {
        guard let tls = credentials.tls?() else { return connected(channel) }
        let handshake = eventLoop.makePromise(of: String?.self)
        let timeout = TimeAmount(limits.connectTimeout)
        let timer = eventLoop.scheduleTask(in: timeout) {
            handshake.fail(ChannelError.connectTimeout(timeout))
        }
        handshake.futureResult.whenComplete { result in
            timer.cancel()
            guard case .failure(let error) = result else { return self.connected(channel) }
            self.eventLoop.execute {
                channel.close(promise: nil)
                self.couldNotConnect(HandshakeFailure(error))
            }
        }
        do {
            try tls.secure(channel, host: host) { handshake.completeWith($0.mapError { $0 }) }
        } catch {
            handshake.fail(error)
        }
    }

    private func connected(_ channel: any Channel) {
        let connection = HTTP2Connection(
            role: .client, settings: limits.http2, eventLoop: eventLoop, delegate: nil)
        guard case .connecting = state, channel.isActive,
            (try? channel.pipeline.syncOperations.addHandler(connection)) != nil,
            !connection.isEnded
        else {
            channel.close(promise: nil)
            if case .connecting = state { couldNotConnect(ChannelError.eof) }
            return
        }
        connection.delegate = self
        state = .connected(connection)
        if let contactPace { connection.confirmContact(every: contactPace) }
        openWaiting()
    }

    private func couldNotConnect(_ error: any Error) {
        guard case .connecting = state else { return }
        let isRefused = Self.isRefused(error)
        let reason = isRefused ? "connection refused; is the node running?" : "\(error)"
        logger.debug("can't connect", metadata: ["to": "\(address)", "reason": "\(reason)"])
        backOff()
        var failure = Failure(
            status: .unavailable, code: .networkException,
            "can't connect to \(address): \(reason)", isUnprocessed: true)
        failure.isConnectionRefused = isRefused
        failWaiting(failure)
    }

    private static func isRefused(_ error: any Error) -> Bool {
        switch error {
        case let error as IOError:
            error.errnoCode == ECONNREFUSED
        case let error as NIOConnectionError:
            !error.connectionErrors.isEmpty
                && error.connectionErrors.allSatisfy { isRefused($0.error) }
        default:
            false
        }
    }

    private func backOff() {
        failures += 1
        state = .backingOff(
            eventLoop.scheduleTask(in: TimeAmount(Self.backoff.pause(after: failures))) {
                guard case .backingOff = self.state else { return }
                self.state = .idle
                self.connectIfWanted()
            })
    }

    private func connectIfWanted() {
        guard case .idle = state, waiting.contains(where: { !$0.isDone }) else { return }
        connect()
    }

    /// Forgets earlier failures: the next call tries to connect at once.
    func resetBackoff() {
        failures = 0
        guard case .backingOff(let timer) = state else { return }
        timer.cancel()
        state = .idle
        connectIfWanted()
    }

    func close() {
        if case .closed = state { return }
        let last = state
        state = .closed
        failWaiting(
            Failure(status: .cancelled, "the client was closed", isUnprocessed: true))
        var connections = draining
        draining = []
        switch last {
        case .connected(let connection): connections.append(connection)
        case .backingOff(let timer): timer.cancel()
        case .idle, .connecting, .closed: break
        }
        for connection in connections {
            connection.close()
        }
        deadlines.cancelAll()
    }
}

extension ClientTransport: HTTP2ConnectionDelegate {
    func connectionStarted(_ connection: HTTP2Connection) {
        openWaiting()
    }

    func connection(_ connection: HTTP2Connection, opened stream: HTTP2Stream) {}

    func connectionCapacityChanged(_ connection: HTTP2Connection) {
        guard case .connected(let current) = state, current === connection else { return }
        if connection.isDraining {
            draining.append(connection)
            state = .idle
            connectIfWanted()
        } else {
            // The server's settings have come: it speaks HTTP/2 and is of use.
            failures = 0
            hasLostContact = false
            maxOpenStreams = connection.maxOpenStreams
            openWaiting()
        }
    }

    func connection(_ connection: HTTP2Connection, closed stream: HTTP2Stream) {
        if !waiting.isEmpty { openWaiting() }
    }

    func connectionEnded(_ connection: HTTP2Connection, _ end: HTTP2ConnectionEnd) {
        let wasDraining = draining.contains { $0 === connection }
        draining.removeAll { $0 === connection }
        let wasSuspect = suspect === connection
        if wasSuspect { suspect = nil }
        if case .closed = state { return }
        logger.debug("a connection ended", metadata: ["to": "\(address)", "reason": "\(end)"])
        if case .connected(let current) = state, current === connection {
            if connection.hasPeerSettings {
                state = .idle
                connectIfWanted()
            } else {
                backOff()
            }
        }
        // Another connection has taken the place of a suspect one, and it will show whether the peer is lost.
        // Nor is a peer lost that has asked for a new connection, as for new certificates, which is under way.
        let isReplaced =
            switch state {
            case .connecting, .connected: wasDraining && end == .local
            case .idle, .backingOff, .closed: false
            }
        if !wasSuspect, !isReplaced { onDisconnect() }
    }
}
