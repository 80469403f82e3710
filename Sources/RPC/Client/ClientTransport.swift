import Essentials
import HTTP2
import Logging
import NIOCore
import NIOPosix
import Network

#if canImport(Glibc)
    import Glibc
#endif

/// Manages a client's connection and the calls that wait for it.
///
/// States: *idle*, until a call needs a connection; *connecting*; *connected*, until the connection closes or receives
/// GOAWAY (its open calls continue); *backing off* after a failed attempt; *closed*.
///
/// When packets are silently dropped, TCP's retransmission backoff lasts long after the network has recovered. So a
/// connection on which a call timed out accepts no new calls: the next call opens a new connection, while earlier calls
/// finish on the old one. A new connection is also opened when the old one stays at the peer's stream limit.
///
/// `@unchecked Sendable`: all state is confined to `eventLoop`.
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
    /// The failed connection attempts since the last successful HTTP/2 handshake.
    private var failures = 0
    /// Incremented for each part of any response; if it is unchanged since a call was sent, the peer has been silent.
    private(set) var responseCount = 0
    /// The last connection that was retired after a timeout; earlier calls still wait on it.
    private var suspectConnection: HTTP2Connection?
    /// Whether the peer may be unreachable, which shortens the next connect timeout.
    private var hasLostContact = false
    /// Connections that accept no new calls, and close after their last one.
    private var draining: [HTTP2Connection] = []
    /// The last connection's stream limit, assumed for a new one until its SETTINGS arrive.
    private var maxOpenStreams = 100
    private var isStreamWaitCheckScheduled = false
    /// The interval of the liveness PINGs.
    private var pingInterval: Duration?
    private var headers: ClientHeaders

    /// The `authorization` header that the current connection's handshake has established.
    private var proof: String?
    private var awaitsHandshake: Bool { credentials.handshake != nil && proof == nil }

    /// The number of calls in flight.
    private var callsInFlight = 0
    /// Whether the client was deallocated; the connection then closes after the last call.
    private var isAbandoned = false

    private static let backoff = Backoff(
        initial: .milliseconds(100), limit: .seconds(1), jitter: 0.5)
    /// The connect timeout for a peer that responded before; a longer wait means that packets are lost.
    private static let reconnectTimeout = Duration.seconds(1)
    /// A call with a shorter timeout proves nothing about its connection by timing out.
    private static let minSuspectTimeout = Duration.milliseconds(250)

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
        headers = ClientHeaders(address: address, credentials: credentials)
        deadlines = DeadlineQueue(eventLoop: eventLoop)
    }

    // MARK: Calls

    func start(_ call: ClientCall) {
        // The call may have been cancelled on its way to this event loop.
        guard !call.isDone else { return }
        call.attach(to: self)
        callsInFlight += 1
        if case .closed = state {
            refuse(call, Failure(status: .cancelled, "the client is closed", isUnprocessed: true))
            return
        }
        deadlines.add(call)
        if waiting.isEmpty, open(call) { return }
        wait(call)
    }

    /// Queues the call until a connection and a stream are available.
    func wait(_ call: ClientCall) {
        guard waiting.count < limits.maxWaitingCalls else {
            refuse(
                call,
                Failure(
                    status: .resourceExhausted, code: .throttlingQuotaExceeded,
                    "\(waiting.count) requests are already waiting for a connection to \(address)",
                    isUnprocessed: true))
            return
        }
        waiting.append(call)
        switch state {
        case .idle: connect()
        case .connected: scheduleStreamWaitCheck()
        case .connecting, .backingOff, .closed: break
        }
    }

    /// Fails the call asynchronously, so that its completion never runs inside `start`.
    private func refuse(_ call: ClientCall, _ error: Failure) {
        eventLoop.execute { call.fail(error) }
    }

    func done(_ call: ClientCall) {
        deadlines.remove(call)
        callsInFlight -= 1
        if isAbandoned, callsInFlight == 0 { close() }
    }

    func sendPings(every interval: Duration) {
        guard pingInterval != interval else { return }
        pingInterval = interval
        for connection in openConnections { connection.sendPings(every: interval) }
    }

    func pingUnlessSent(within interval: Duration) {
        for connection in openConnections { connection.pingUnlessSent(within: interval) }
    }

    /// The oldest last contact of all open connections, since each may carry calls.
    var lastContact: NIODeadline? { openConnections.compactMap(\.lastContact).min() }

    var silentSince: NIODeadline? { openConnections.compactMap(\.silentSince).min() }

    /// The PING round-trip time of the newest connection.
    var roundTripTime: Duration? {
        if case .connected(let connection) = state { connection.roundTripTime } else { nil }
    }

    private var openConnections: [HTTP2Connection] {
        if case .connected(let connection) = state { draining + [connection] } else { draining }
    }

    func abandon() {
        isAbandoned = true
        if callsInFlight == 0 { close() }
    }

    private func open(_ call: ClientCall) -> Bool {
        guard case .connected(let connection) = state, !awaitsHandshake,
            connection.streams.count
                < (connection.hasPeerSettings ? connection.maxOpenStreams : maxOpenStreams)
        else { return false }
        return call.open(on: connection, headers.fields(of: call, proof: proof))
    }

    private func openWaiting() {
        while let call = waiting.first {
            guard call.isDone || open(call) else { return scheduleStreamWaitCheck() }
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

    /// Opens a new connection if the oldest waiting call gets no stream within `maxStreamWait`.
    private func scheduleStreamWaitCheck() {
        guard !isStreamWaitCheckScheduled, let first = waiting.first else { return }
        isStreamWaitCheckScheduled = true
        eventLoop.scheduleTask(in: .init(limits.maxStreamWait)) {
            self.isStreamWaitCheckScheduled = false
            guard case .connected(let connection) = self.state, let next = self.waiting.first else {
                return
            }
            guard next === first, !next.isDone, connection.hasPeerSettings, !self.awaitsHandshake
            else {
                return self.scheduleStreamWaitCheck()
            }
            // This also notifies the transport that the connection accepts no new calls.
            connection.shutDownGracefully()
        }
    }

    func recordResponse() { responseCount &+= 1 }

    /// Retires the connection after a call timed out and no response at all has arrived since it was sent.
    func recordTimeout(after timeout: Duration, on connection: HTTP2Connection) {
        guard case .connected(let current) = state, current === connection,
            timeout >= Self.minSuspectTimeout,
            // Do not open connection after connection to a peer that is merely slow.
            suspectConnection == nil
        else { return }
        logger.debug("request timed out; reconnecting", metadata: ["to": "\(address)"])
        suspectConnection = connection
        hasLostContact = true
        // This also notifies the transport that the connection accepts no new calls.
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

    /// Completes the TLS handshake before sending calls, so that a failure reports its reason and that nothing was
    /// sent.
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
        if let pingInterval { connection.sendPings(every: pingInterval) }
        proof = nil
        if let step = credentials.handshake?() { send(step, on: connection) }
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
            eventLoop.scheduleTask(in: TimeAmount(Self.backoff.delay(after: failures))) {
                guard case .backingOff = self.state else { return }
                self.state = .idle
                self.connectIfNeeded()
            })
    }

    private func connectIfNeeded() {
        guard case .idle = state, waiting.contains(where: { !$0.isDone }) else { return }
        connect()
    }

    /// Resets the backoff, so that the next call connects at once.
    func resetBackoff() {
        failures = 0
        guard case .backingOff(let timer) = state else { return }
        timer.cancel()
        state = .idle
        connectIfNeeded()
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

// MARK: Handshakes

extension ClientTransport {
    private func send(_ step: ClientHandshake, on connection: HTTP2Connection) {
        let bound = NIOLoopBound(connection, eventLoop: eventLoop)
        let call = ClientCall(
            path: HealthService.checkPath, buffers: [], encoding: .protobuf,
            headers: [("authorization", step.authorization)], timeout: ClientHandshake.timeout,
            now: eventLoop.now,
            sink: .unary { reply in
                self.eventLoop.execute { self.received(reply, to: step, on: bound.value) }
            })
        call.isHandshake = true
        call.attach(to: self)
        callsInFlight += 1
        deadlines.add(call)
        guard !call.open(on: connection, headers.fields(of: call, proof: proof)) else { return }
        call.fail(
            Failure(
                status: .unavailable, code: .networkException,
                "\(address) is closing the connection; retry"))
    }

    private func received(
        _ reply: Result<ByteBuffer, Failure>, to step: ClientHandshake,
        on connection: HTTP2Connection
    ) {
        let isCurrent =
            if case .connected(let current) = state { current === connection } else { false }
        do throws(Failure) {
            let next = try step.step(after: String(buffer: try reply.get()))
            guard isCurrent else { return }
            if let next { return send(next, on: connection) }
            proof = step.authorization
            openWaiting()
        } catch {
            if isCurrent { backOff() }
            connection.close()
            guard awaitsHandshake else { return }
            failWaiting(
                Failure(status: error.status, code: error.code, error.message, isUnprocessed: true))
        }
    }

    /// Retires a connection whose handshake is no longer valid, as after the password was set again.
    ///
    /// - Returns: the call's failure, which is retriable: only the next handshake shows whether the password is wrong.
    func recordRejection(_ error: Failure, on connection: HTTP2Connection) -> Failure {
        guard credentials.handshake != nil else { return error }
        eventLoop.assumeIsolated().execute {
            if !connection.isEnded { connection.shutDownGracefully() }
        }
        return Failure(
            status: .unavailable, code: .networkException, error.message, isUnprocessed: true)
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
            connectIfNeeded()
        } else {
            // The server's SETTINGS have arrived, so the connection works.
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
        let wasSuspect = suspectConnection === connection
        if wasSuspect { suspectConnection = nil }
        if case .closed = state { return }
        logger.debug("connection closed", metadata: ["to": "\(address)", "reason": "\(end)"])
        if case .connected(let current) = state, current === connection {
            if connection.hasPeerSettings {
                state = .idle
                connectIfNeeded()
            } else {
                backOff()
            }
        }
        // A suspect connection's replacement will show whether the peer is lost. Nor is it a disconnect if the peer
        // asked for a new connection, as after a certificate rotation, and that connection is being opened.
        let isReplaced =
            switch state {
            case .connecting, .connected: wasDraining && end == .local
            case .idle, .backingOff, .closed: false
            }
        if !wasSuspect, !isReplaced { onDisconnect() }
    }
}
