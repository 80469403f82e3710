import Essentials
import Glibc
import Logging
import NIOCore
import Synchronization

/// Tracks a listener's open connections, enforces the connection limits, and closes the connections at shutdown.
///
/// X2: connections of nodes do not count against the limits. A node is only identified by its first request, so an
/// address from which a node has connected before may exceed the limits on probation. On the listener for nodes, any
/// address may exceed the connection creation rate in that way.
final class ConnectionLimiter: Sendable {
    private struct State {
        var connections: [ObjectIdentifier: PortConnection] = [:]
        /// The connections that count against the limits, and how many of them each IP address has; no entry is 0.
        var clients: Set<ObjectIdentifier> = []
        var countsByHost: [String: Int] = [:]
        var nodeHosts: Set<String> = []
        var isStopping = false
        /// Limits how often idle connections are closed to admit new ones.
        var evictions = TokenBucket()
        /// Limits the warnings about hosts with too many connections.
        var warnings = TokenBucket()
        var creations = TokenBucket()

        /// Charges a new connection, unless it exceeds `rate` per second, which is also the burst.
        mutating func admitCreation(rate: Int?, now: MonotonicTime) -> Bool {
            guard let rate else { return true }
            guard creations.debt(now: now) < .seconds(1) else { return false }
            creations.take(.seconds(1) / max(rate, 1), now: now)
            return true
        }

        mutating func removeClient(_ id: ObjectIdentifier, at host: String) {
            guard clients.remove(id) != nil else { return }
            let left = countsByHost[host, default: 1] - 1
            countsByHost[host] = left > 0 ? left : nil
        }
    }

    /// What to do with a new connection.
    private enum Decision {
        case accepted
        /// Rejected; those of the candidates that are idle are closed too.
        case refused(idleCandidates: [PortConnection])
        /// Rejected by the per-host limit; other connections are unaffected.
        case refusedForHost(isLogged: Bool)
        /// Rejected by the host's quota on new connections.
        case throttled(isLogged: Bool)
        /// Rejected only by the listener's connection creation rate.
        case aboveRate(isLogged: Bool)
    }

    private static let maxNodes = 4096
    private static let idleEvictionInterval = Duration.seconds(1)
    private static let warningInterval = Duration.seconds(10)

    /// The limits, with overrides by IP address only.
    private let limits = Mutex(PortLimits())
    private let servesNodes: Bool
    private let logger: Logger

    /// A lock, because connections open and close on all event loops.
    private let state = Mutex(State())

    /// - Throws: `INVALID_CONFIG` if a host with a limit override cannot be resolved.
    init(_ limits: PortLimits, servesNodes: Bool, logger: Logger) throws(Failure) {
        self.servesNodes = servesNodes
        self.logger = logger
        try update(limits)
    }

    /// Applies limits to new connections; blocks while it resolves host names.
    ///
    /// - Throws: `INVALID_CONFIG` if a host cannot be resolved. All other limits are applied nevertheless.
    func update(_ new: PortLimits) throws(Failure) {
        var resolved = new
        resolved.maxConnectionsByHost = [:]
        var unresolved: String?
        for (host, limit) in new.maxConnectionsByHost.sorted(by: <) {
            let addresses = Self.addresses(of: host)
            if addresses.isEmpty { unresolved = host }
            for address in addresses { resolved.maxConnectionsByHost[address] = limit }
        }
        limits.withLock { [resolved] in $0 = resolved }
        guard let unresolved else { return }
        throw Failure(
            .invalidConfig,
            "max.connections.per.ip.overrides names '\(unresolved)', which cannot be resolved; "
                + "correct it, or give the IP address")
    }

    private var limit: Int { limits.withLock { $0.maxConnections } }

    /// Resolves all IPv4 and IPv6 addresses of a host, because it may connect from any of them.
    private static func addresses(of host: String) -> [String] {
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, nil, nil, &list) == 0, let list else { return [] }
        defer { freeaddrinfo(list) }
        return sequence(first: list) { $0.pointee.ai_next }.compactMap { entry -> String? in
            guard let address = UnsafeRawPointer(entry.pointee.ai_addr) else { return nil }
            return entry.pointee.ai_family == AF_INET6
                ? SocketAddress(address.load(as: sockaddr_in6.self)).ipAddress
                : SocketAddress(address.load(as: sockaddr_in.self)).ipAddress
        }
    }

    var count: Int { state.withLock { $0.connections.count } }

    /// Counts the connection until it is closed, or closes it if there are too many.
    ///
    /// - Parameter isWithinQuota: whether its host's quota on new connections allows it.
    /// - Returns: whether the connection stays open.
    func add(_ connection: PortConnection, isWithinQuota: Bool) -> Bool {
        let channel = connection.channel
        let id = ObjectIdentifier(channel)
        let now = MonotonicTime(
            nanoseconds: Int64(clamping: channel.eventLoop.now.uptimeNanoseconds))
        let host = connection.caller.host
        let hostLimit = limits.withLock {
            $0.maxConnectionsByHost[host] ?? $0.maxConnectionsPerHost ?? Int.max
        }
        let rate = limits.withLock { $0.maxConnectionRate }
        let decision = state.withLock { state -> Decision in
            guard !state.isStopping else { return .refused(idleCandidates: []) }
            guard isWithinQuota else {
                return .throttled(
                    isLogged: state.warnings.admit(oncePer: Self.warningInterval, now: now))
            }
            guard state.countsByHost[host, default: 0] < hostLimit else {
                return .refusedForHost(
                    isLogged: state.warnings.admit(oncePer: Self.warningInterval, now: now))
            }
            guard state.clients.count >= limit else {
                guard state.admitCreation(rate: rate, now: now) else {
                    return .aboveRate(
                        isLogged: state.warnings.admit(oncePer: Self.warningInterval, now: now))
                }
                state.connections[id] = connection
                state.clients.insert(id)
                state.countsByHost[host, default: 0] += 1
                return .accepted
            }
            guard state.evictions.admit(oncePer: Self.idleEvictionInterval, now: now) else {
                return .refused(idleCandidates: [])
            }
            return .refused(idleCandidates: state.clients.compactMap { state.connections[$0] })
        }
        switch decision {
        case .accepted: break
        case .refusedForHost(let isLogged):
            guard isLogged else { break }
            logger.warning(
                "refused a connection: max.connections.per.ip is reached",
                metadata: ["host": "\(host)", "max.connections.per.ip": "\(hostLimit)"])
        case .throttled(let isLogged):
            guard isLogged else { break }
            logger.warning(
                "refused a connection: connection_creation_rate is exceeded; see `millrace quota list`",
                metadata: ["host": "\(host)"])
        case .aboveRate(let isLogged):
            guard isLogged else { break }
            logger.warning(
                "refusing connections of clients: max.connection.creation.rate is exceeded",
                metadata: ["host": "\(host)"])
        case .refused(let idleCandidates):
            if !idleCandidates.isEmpty { closeIdleConnections(idleCandidates) }
        }
        let (isOpen, isOnProbation) = state.withLock { state in
            if case .accepted = decision { return (true, false) }
            // A client at a node's address still cannot open unlimited connections.
            var capacity = max(limit, Self.maxNodes)
            if !state.nodeHosts.contains(host) {
                guard servesNodes, case .aboveRate = decision else { return (false, false) }
                // Unknown addresses must leave room for the known ones.
                capacity /= 2
            }
            guard !state.isStopping, state.connections.count - state.clients.count < capacity
            else { return (false, false) }
            state.connections[id] = connection
            return (true, true)
        }
        guard isOpen else {
            channel.close(promise: nil)
            return false
        }
        connection.isOnProbation = isOnProbation
        connection.onNodeIdentified = { self.markAsNode(id, at: host) }
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { state in
                state.connections[id] = nil
                state.removeClient(id, at: host)
            }
        }
        return true
    }

    private func markAsNode(_ id: ObjectIdentifier, at host: String) {
        state.withLock { state in
            if state.connections.count - state.clients.count < max(limit, Self.maxNodes) {
                state.removeClient(id, at: host)
            }
            // In a container cluster the addresses of nodes change with every restart.
            if state.nodeHosts.count == Self.maxNodes { state.nodeHosts = [] }
            state.nodeHosts.insert(host)
        }
    }

    /// Closes idle connections to admit active clients; the idle clients reconnect on demand.
    private func closeIdleConnections(_ connections: [PortConnection]) {
        logger.warning(
            "refused a connection and closing idle ones: max.connections is reached",
            metadata: ["max.connections": "\(limit)"])
        for connection in connections {
            connection.channel.eventLoop.execute { connection.closeIfIdle() }
        }
    }

    func renew() {
        for connection in state.withLock({ $0.isStopping ? [] : Array($0.connections.values) }) {
            connection.channel.eventLoop.execute { connection.renew() }
        }
    }

    /// Rejects new connections, waits up to `grace` for requests in flight, then closes all connections.
    func stop(grace: Duration) async {
        let connections = state.withLock { state in
            state.isStopping = true
            return Array(state.connections.values)
        }
        for connection in connections {
            let channel = connection.channel
            channel.eventLoop.execute { connection.shutDownGracefully() }
            let timer = channel.eventLoop.scheduleTask(in: TimeAmount(grace)) {
                channel.close(promise: nil)
            }
            channel.closeFuture.whenComplete { _ in timer.cancel() }
        }
        // The timers run concurrently, so this takes about `grace` in total.
        for connection in connections {
            try? await connection.channel.closeFuture.get()
        }
    }
}
