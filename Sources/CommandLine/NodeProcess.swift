import CommandSupport
import Configuration
import CoreMetrics
import Essentials
import Glibc
import Logging
import NIOCore
import NodeCore
import Storage
import Telemetry

/// A controller or broker, as run by `NodeProcess`.
protocol Node: AnyObject, Sendable {
    /// Called when the running node hits a fatal error; must be set before `start`.
    var onFailure: (@Sendable (any Error) -> Void)? { get set }
    func start() async throws
    func stop() async
}

/// The lifecycle of a node process: preflight checks, startup, readiness notification and shutdown.
struct NodeProcess {
    let configuration: NodeConfiguration
    /// The command-line options, for messages that suggest a command.
    let options: NodeOptions
    /// A pipe that reaches end-of-file when the parent process exits.
    let parentPipe: Int32?

    private enum Event: Sendable {
        case started
        case startFailed(any Error)
        /// A fatal disk or metadata error occurred during or after startup.
        case fatalFailure(any Error)
        case stop(reason: String)
    }

    func run(
        _ makeNode: (NodeConfiguration, MetricsRegistry, LogThresholds, Logger) throws -> any Node
    ) async throws {
        let (events, continuation) = AsyncStream.makeStream(of: Event.self)
        let metrics = MetricsRegistry()
        // Also collect the metrics that libraries emit through swift-metrics.
        MetricsSystem.bootstrap(metrics)
        let logLevels = LogThresholds(configuration.logLevels)
        let logger = makeLogger(logLevels, LogCounts(metrics))
        ShutdownSignals.install(parentPipe: parentPipe) { signal in
            logger.warning("ignoring a signal", metadata: ["signal": "\(signal)"])
        } onStop: {
            continuation.yield(.stop(reason: $0))
        }
        for notice in configuration.notices { logger.warning("\(notice)") }
        try checkDirectories()
        try checkPort()
        let node = try makeNode(configuration, metrics, logLevels, logger)
        node.onFailure = { continuation.yield(.fatalFailure($0)) }
        let starting = Task {
            do {
                try await node.start()
                continuation.yield(.started)
            } catch {
                continuation.yield(.startFailed(error))
            }
        }
        loop: for await event in events {
            switch event {
            case .started:
                SystemdNotifier.notify("READY=1")
                StandardOutput.announce("\(name) is ready on \(configuration.listener)")
            case .startFailed(let error):
                await node.stop()
                throw CommandFailure("\(name) can't start: \(oneLine(error))")
            case .fatalFailure(let error):
                starting.cancel()
                await node.stop()
                throw CommandFailure("\(name) stopped after a fatal error: \(oneLine(error))")
            case .stop(let reason):
                SystemdNotifier.notify("STOPPING=1")
                logger.info("stopping", metadata: ["reason": "\(reason)"])
                starting.cancel()
                await node.stop()
                logger.info("stopped")
                break loop
            }
        }
    }

    private var name: String { "\(configuration.role.rawValue) \(configuration.nodeID)" }

    private func makeLogger(_ logLevels: LogThresholds, _ counts: LogCounts) -> Logger {
        Logger(label: "\(configuration.role.rawValue)-\(configuration.nodeID)") {
            NodeLogHandler(
                label: $0, format: configuration.logFormat, logLevels: logLevels, counts: counts)
        }
    }

    private func checkDirectories() throws {
        var clusterID: String?
        var directories = configuration.allDirectories
        if configuration.role == .broker {
            // A broker can start without some of its log directories.
            directories = [configuration.metadataLogDirectory]
            do throws(MetaPropertiesError) {
                let found = try LogDirectoryScan(
                    of: configuration.logDirectories,
                    required: configuration.metadataLogDirectory, nodeID: configuration.nodeID,
                    checksWriting: true)
                clusterID = found.usable.first?.properties.clusterID
            } catch {
                guard case .notFormatted = error else { throw CommandFailure("\(error)") }
                directories = configuration.allDirectories
            }
        }
        for directory in directories {
            do throws(MetaPropertiesError) {
                let properties = try MetaProperties.check(
                    directory, nodeID: configuration.nodeID, clusterID: clusterID)
                clusterID = properties.clusterID
                try MetaProperties.verifyWritable(directory)
            } catch {
                guard case .notFormatted = error else { throw CommandFailure("\(error)") }
                // If only the subcommand implied the role, the suggested command must set it explicitly.
                let role = "process.roles=\(configuration.role.rawValue)"
                let isImplied =
                    configuration.origins["process.roles"] == .commandLine(argument: role)
                    && !options.overrides.contains(role)
                throw CommandFailure(
                    "\(directory) is not formatted; run `millrace storage format"
                        + options.shellArguments + (isImplied ? " --set \(role)" : "")
                        + (configuration.role == .controller ? " --no-initial-controllers" : "")
                        + " --cluster-id ID` first, with the cluster's ID"
                        + (configuration.role == .controller
                            ? " (or with --standalone, to bootstrap a new cluster)" : ""))
            }
        }
    }

    /// Checks for ports in use before anything starts, so that the error is short and clear.
    private func checkPort() throws(CommandFailure) {
        let endpoints = configuration.listeners.map(\.endpoint)
        guard let listener = endpoints.first(where: { $0.port > 0 && PortProbe.isInUse($0) }) else {
            return
        }
        throw CommandFailure(
            "port \(listener.port) is already in use; stop the process that uses it, "
                + "or set listeners to another port")
    }

    private func oneLine(_ error: any Error) -> String {
        if let error = error as? IOError, error.errnoCode == EADDRINUSE {
            return "port \(configuration.listener.port) is already in use"
        }
        return "\(error)".split { $0.isNewline }.joined(separator: " ")
    }
}
