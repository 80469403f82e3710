package import Essentials
import Logging
package import NIOCore

/// A connection that a listener has accepted.
///
/// States: *unrecognized*, until its protocol is detected; *served* by a protocol handler.
///
/// `@unchecked Sendable`: `channel` is constant; all other state is confined to its event loop.
package final class PortConnection: @unchecked Sendable {
    private enum State {
        case unrecognized
        case served(any ServedConnection)
    }

    package let channel: any Channel
    /// The client's identity; the TLS handler may add to it before the inner protocol's handler reads it.
    package var caller: Caller
    /// The connection's memory account; the protocol handler calls `authenticate` once the client is known.
    package let memory: MemoryAccount
    package let readSize = ReadSize()
    /// Whether the connection exceeds a limit, and is closed unless its first request comes from a node.
    package internal(set) var isOnProbation = false
    /// Notifies the listener that the connection belongs to a node.
    var onNodeIdentified: (() -> Void)?

    private let detector: ProtocolDetector
    private let limits: PortLimits
    private let logger: Logger
    private var state = State.unrecognized
    /// `requestSequence` at the last check, and the number of consecutive checks without a request.
    private var lastRequestSequence = 0
    private var idleChecks = 0

    /// The number of idle checks per `maxIdleTime`.
    private static let checksUntilIdle = 8
    /// The charge for an unauthenticated connection's buffers and its TLS and HTTP/2 state.
    static let fixedBytes = 64 << 10
    private static let probationTime = TimeAmount.seconds(1)

    init(
        _ channel: any Channel, listener: String, detector: ProtocolDetector, limits: PortLimits,
        memory: MemoryBudget = MemoryBudget(), logger: Logger
    ) {
        self.channel = channel
        self.detector = detector
        self.limits = limits
        self.logger = logger
        caller = Caller(
            address: channel.peerName, listener: listener, connection: ObjectIdentifier(channel))
        let account = memory.openAccount(for: caller) {
            // Deferred, because the eviction may be triggered inside one of the channel's handlers.
            channel.eventLoop.execute { channel.close(promise: nil) }
        }
        self.memory = account
        channel.closeFuture.whenComplete { _ in account.close() }
    }

    /// Prepares a connection that the listener has accepted.
    func start() throws {
        memory.accept(bytes: Self.fixedBytes)
        try channel.syncOptions?.setOption(
            .recvAllocator, value: ReceiveBuffers(size: readSize, account: memory))
        guard isOnProbation else { return }
        channel.eventLoop.scheduleTask(in: Self.probationTime) {
            if self.isOnProbation { self.channel.close(promise: nil) }
        }
    }

    /// Marks the connection as a node's, which exempts it from the connection limits (X2).
    package func markAsNode() {
        isOnProbation = false
        onNodeIdentified.take()?()
    }

    /// Starts protocol detection on the next bytes that reach the end of the pipeline.
    ///
    /// - Parameter handler: the only handler to try, instead of the listener's list.
    func detectProtocol(only handler: (any ProtocolHandler)? = nil) throws {
        let detector = handler.map { ProtocolDetector(handlers: [$0]) } ?? detector
        try channel.pipeline.syncOperations.addHandler(
            ProtocolDetectionHandler(
                self, detector: detector, timeout: limits.detectionTimeout, logger: logger))
    }

    func attach(_ handler: any ProtocolHandler) throws {
        switch try handler.admit(self) {
        case .unwrapped:
            try detectProtocol()
        case .served(let connection):
            state = .served(connection)
            watchForIdleness()
        }
    }

    /// Rejects new requests, and closes once those in flight have completed.
    func shutDownGracefully() {
        switch state {
        case .unrecognized: channel.close(promise: nil)
        case .served(let connection): connection.shutDownGracefully()
        }
    }

    func renew() {
        if case .served(let connection) = state { connection.renew() }
    }

    /// Closes the connection if it is served and has no request in flight.
    func closeIfIdle() {
        guard case .served(let connection) = state, !connection.isBusy else { return }
        connection.shutDownGracefully()
    }

    private func watchForIdleness() {
        let interval = max(
            TimeAmount(limits.maxIdleTime / Self.checksUntilIdle), .milliseconds(1))
        let checks = channel.eventLoop.scheduleRepeatedTask(
            initialDelay: interval, delay: interval
        ) { _ in self.checkForIdleness() }
        channel.closeFuture.whenComplete { _ in checks.cancel() }
    }

    private func checkForIdleness() {
        guard case .served(let connection) = state else { return }
        let mark = connection.requestSequence
        if connection.isBusy || mark != lastRequestSequence {
            lastRequestSequence = mark
            idleChecks = 0
        } else {
            idleChecks += 1
            if idleChecks >= Self.checksUntilIdle { connection.shutDownGracefully() }
        }
    }
}

extension Channel {
    /// The peer's address for logs and errors.
    fileprivate var peerName: String {
        guard let address = remoteAddress else { return "unknown" }
        guard let ip = address.ipAddress, let port = address.port else { return "\(address)" }
        // An IPv4 client of a dual-stack listener has an IPv4-mapped address.
        if ip.hasPrefix("::ffff:"), ip.contains(".") { return "\(ip.dropFirst(7)):\(port)" }
        return address.protocol == .inet6 ? "[\(ip)]:\(port)" : "\(ip):\(port)"
    }
}
