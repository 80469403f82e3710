import Configuration
import Essentials
import Logging
import NIOCore
import NodeCore
import Network
import RPC

/// A node's listeners, and the background tasks that reload its certificates and token signing keys.
struct NodeListeners: Sendable {
    private static let checkInterval = Duration.seconds(1)
    private static let warningInterval = Duration.seconds(60)

    private(set) var all: [String: Listener] = [:]
    /// The contexts of the TLS listeners.
    let serverTLS: [TLSContext]
    let auditFile: AuditFile?
    private var backgroundTasks: [Task<Void, Never>] = []

    /// Starts all configured listeners, each with the same protocol handlers.
    init(
        _ configuration: NodeConfiguration, handlers: [any ProtocolHandler], security: NodeSecurity,
        memory: MemoryBudget, group: any EventLoopGroup, logger: Logger
    ) async throws {
        serverTLS = configuration.tlsListenerNames.compactMap { security.serverTLS[$0] }
        let audit = security.authorizer.audit
        auditFile = audit.file
        let tls = security.serverTLS.mapValues { context in
            TLSHandler(context) {
                security.authenticator.identify($0, subject: $1)
            } onFailure: {
                audit.authenticationFailed($0, by: "tls", "\($1)", event: "TLS handshake failed")
            }
        }
        // An operator can always reach the controllers to correct a quota on new connections.
        let isExempt = configuration.role == .controller
        for address in configuration.listeners {
            do {
                all[address.name] = try await Listener.start(
                    host: address.endpoint.host, port: address.endpoint.port,
                    name: address.name, servesNodes: address.name == configuration.nodeListenerName,
                    outerHandler: tls[address.name], handlers: handlers,
                    limits: PortLimits(configuration.forListener(address.name)),
                    memory: memory,
                    admitsHost: { isExempt || security.quotaManager.admitConnection(from: $0) },
                    group: group, logger: logger)
            } catch {
                await stop(grace: .zero)
                throw error
            }
        }
        backgroundTasks.append(Task { await memory.trimHeapAfterOverloads() })
        for name in configuration.tlsListenerNames {
            guard let context = security.serverTLS[name], let listener = all[name] else { continue }
            let client = name == configuration.nodeListenerName ? security.credentials.tls?() : nil
            startPeriodicTask("the TLS certificates", logger) {
                try client?.reload()
                guard try context.reload() else { return }
                logger.notice("reloaded the TLS certificates", metadata: ["listener": "\(name)"])
                listener.renewConnections()
            }
        }
        if let keys = security.authenticator.tokens?.keys {
            startPeriodicTask("the token signing keys", logger) { try await keys.refresh() }
        }
        if let file = audit.file { startPeriodicTask("the audit log", logger) { file.poll() } }
    }

    private mutating func startPeriodicTask(
        _ what: String, _ logger: Logger, _ reload: @escaping @Sendable () async throws -> Void
    ) {
        let task = Task {
            var warnings = TokenBucket()
            while !Task.isCancelled {
                do {
                    try await reload()
                } catch {
                    if warnings.admit(oncePer: Self.warningInterval, now: SystemClock.now) {
                        logger.warning(
                            "failed to reload \(what); the previous ones remain in use",
                            metadata: ["reason": "\(error)"])
                    }
                }
                try? await Task.sleep(for: Self.checkInterval)
            }
        }
        backgroundTasks.append(task)
    }

    /// Stops accepting connections and requests, waits up to `grace` for those in flight, and closes.
    func stop(grace: Duration) async {
        for task in backgroundTasks { task.cancel() }
        await withTaskGroup(of: Void.self) { group in
            for listener in all.values { group.addTask { await listener.stop(grace: grace) } }
        }
        await auditFile?.flush(within: .seconds(2))
    }
}
