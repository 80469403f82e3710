import Configuration
import Essentials
import Logging
import Metadata
import NodeCore
import Network
import RPC
import Synchronization
import Telemetry

/// The metrics and logging common to brokers and controllers: process, connections, requests and swift-metrics.
final class NodeMetricsCollector: Sendable {
    private struct Sources {
        var calls: [CallMeters] = []
        var listeners: [Listener] = []
        var tls: [TLSContext] = []
        var audit: AuditFile?
    }

    /// Logs slow and failed requests.
    let callLog: CallLog
    let registry: MetricsRegistry
    let memory: MemoryBudget
    let limitRejections: LimitRejections
    private let configuration: NodeConfiguration
    private let logLevels: LogThresholds?
    private let start = SystemClock.unixMilliseconds
    // A lock, because handlers and listeners are added after scrapes can start.
    private let sources = Mutex(Sources())

    init(
        _ configuration: NodeConfiguration, registry: MetricsRegistry,
        logLevels: LogThresholds?, logger: Logger
    ) {
        self.configuration = configuration
        self.registry = registry
        self.logLevels = logLevels
        memory = MemoryBudget(MemoryLimits(configuration), logger: logger.of(.connections))
        limitRejections = LimitRejections(registry: registry, logger: logger)
        callLog = CallLog(slowTime: configuration.slowCallTime, logger: logger.of(.calls))
    }

    /// Applies the dynamic logging configs in `image`.
    func update(_ image: MetadataImage) {
        let settings = image.settings(of: .broker(configuration.nodeID), node: configuration)
        logLevels?.update(settings.logLevels)
        callLog.update(slowTime: settings.slowCallTime)
    }

    func add(_ calls: CallMeters) { sources.withLock { $0.calls.append(calls) } }

    func add(_ listeners: NodeListeners) {
        sources.withLock { sources in
            sources.listeners = Array(listeners.all.values)
            sources.tls = listeners.serverTLS
            sources.audit = listeners.auditFile
        }
    }

    private var certificates: [TLSContext.Expiry] {
        // Listeners usually share their files.
        var paths: Set<String> = []
        return sources.withLock { $0.tls }.flatMap(\.expiries).sorted { $0.time < $1.time }.filter {
            paths.insert($0.path).inserted
        }
    }

    /// The health findings of the process.
    var problems: [String] {
        memory.problems + [sources.withLock { $0.audit }?.problem].compactMap { $0 }
            + certificateProblems
    }

    /// The findings for certificates that have expired or expire soon.
    private var certificateProblems: [String] {
        certificates.compactMap { certificate in
            let left = Duration.seconds(certificate.time - SystemClock.unixMilliseconds / 1_000)
            guard left < configuration.certificateExpiryWarning else { return nil }
            let hours = left.components.seconds / 3_600
            let when =
                left <= .zero
                ? "has expired"
                : "expires in \(hours < 48 ? counted(hours, "hour") : counted(hours / 24, "day"))"
            return
                "the certificate in \(certificate.path) \(when); replace the file, which is reloaded "
                + "without a restart, and run `millrace cluster health` again"
        }
    }

    func measure(into samples: inout MetricSamples) {
        let (calls, listeners) = sources.withLock { ($0.calls, $0.listeners) }
        samples.add(
            NodeMetrics.info, 1,
            [
                ("role", configuration.role.rawValue), ("id", "\(configuration.nodeID)"),
                ("version", Release.version),
            ])
        ProcessMetrics.add(to: &samples, start: start)
        samples.add(NodeMetrics.connections, listeners.reduce(0) { $0 + $1.connectionCount })
        memory.measure(into: &samples)
        // One file may hold both the chain and the CA.
        for (path, time) in Dictionary(
            certificates.map { ($0.path, $0.time) }, uniquingKeysWith: min
        )
        .sorted(by: <) {
            samples.add(NodeMetrics.certificateExpiry, time, [("path", path)])
        }
        for calls in calls { calls.collect(into: &samples) }
        registry.collect(into: &samples)
    }
}
