package import Essentials
internal import Logging
package import NIOCore

/// One connection to a port, until it is closed.
///
/// States: *unrecognized*, while it is not clear what the client speaks; *served* by a door.
///
/// `@unchecked Sendable`: `channel` is constant; all else is touched on its event loop only.
package final class PortConnection: @unchecked Sendable {
    private enum State {
        case unrecognized
        case served(any ServedConnection)
    }

    package let channel: any Channel
    /// What is known of the client; a door that unwraps the connection may add to it, before the next door
    /// reads it.
    package var caller: Caller
    /// Counts what is held for the connection; its door calls `authenticate` once the client is known.
    package let memory: MemoryAccount
    package let readSize = ReadSize()
    /// The connection is above a limit, and is closed unless its first request shows that it is a node's.
    package internal(set) var isOnProbation = false
    /// Tells the listener that the connection is a node's.
    var onNode: (() -> Void)?

    private let reception: Reception
    private let limits: PortLimits
    private let logger: Logger
    private var state = State.unrecognized
    /// `requestMark` at the last check, and how many checks in a row have found no request since.
    private var lastMark = 0
    private var quietChecks = 0

    /// So many checks make up `maxIdleTime`.
    private static let checksUntilIdle = 8
    /// What an unauthenticated connection counts for its buffers and the state of TLS and HTTP/2.
    static let fixedBytes = 64 << 10
    private static let probationTime = TimeAmount.seconds(1)

    init(
        _ channel: any Channel, listener: String, reception: Reception, limits: PortLimits,
        memory: MemoryBudget = MemoryBudget(), logger: Logger
    ) {
        self.channel = channel
        self.reception = reception
        self.limits = limits
        self.logger = logger
        caller = Caller(
            address: channel.peerName, listener: listener, connection: ObjectIdentifier(channel))
        let account = memory.openAccount(for: caller) {
            // In a later turn, because the eviction may come from inside one of the channel's handlers.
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

    /// Records that a node uses the connection, which then counts against no limit of clients (X2).
    package func markAsNode() {
        isOnProbation = false
        onNode.take()?()
    }

    /// Finds out from the next bytes that reach the end of the pipeline what the client speaks.
    ///
    /// - Parameter door: the one that may take the connection, in place of the port's others.
    func recognize(only door: (any Door)? = nil) throws {
        let reception = door.map { Reception(doors: [$0]) } ?? reception
        try channel.pipeline.syncOperations.addHandler(
            FirstBytesHandler(
                self, reception: reception, timeout: limits.recognitionTimeout, logger: logger))
    }

    func enter(_ door: any Door) throws {
        switch try door.admit(self) {
        case .unwrapped:
            try recognize()
        case .served(let connection):
            state = .served(connection)
            watchForIdleness()
        }
    }

    /// Takes no new requests and closes when those under way have ended.
    func shutDownGracefully() {
        switch state {
        case .unrecognized: channel.close(promise: nil)
        case .served(let connection): connection.shutDownGracefully()
        }
    }

    func renew() {
        if case .served(let connection) = state { connection.renew() }
    }

    /// Closes the connection if it is served and carries no request.
    func makeRoom() {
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
        let mark = connection.requestMark
        if connection.isBusy || mark != lastMark {
            lastMark = mark
            quietChecks = 0
        } else {
            quietChecks += 1
            if quietChecks >= Self.checksUntilIdle { connection.shutDownGracefully() }
        }
    }
}

extension Channel {
    /// The peer's address for logs and errors.
    fileprivate var peerName: String {
        guard let address = remoteAddress else { return "unknown" }
        guard let ip = address.ipAddress, let port = address.port else { return "\(address)" }
        return address.protocol == .inet6 ? "[\(ip)]:\(port)" : "\(ip):\(port)"
    }
}
