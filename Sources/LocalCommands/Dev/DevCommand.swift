import ArgumentParser
import CommandSupport
import Configuration
import Glibc
import NodeCore
import RPC

/// `millrace dev`: runs a local cluster with one process per node.
package struct DevCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dev",
        abstract: "Run a local development cluster.",
        discussion: """
            Each node runs as a separate process until Ctrl-C. The first run creates the directory DIR (--data), and \
            later runs resume the same cluster. Controllers that are added later join as observers; promote them \
            with `millrace quorum add-voter`.

            DIR/cluster.json lists the processes. Each node's configuration and log are in DIR/<role>-<id>. To restart \
            a node manually, run: millrace broker --config DIR/broker-1/node.properties
            """)

    @Option(help: "Number of controllers. Three tolerate one failure, five tolerate two.")
    var controllers = 3

    @Option(help: "Number of brokers.")
    var brokers = 3

    @Option(help: "Number of log directories per broker.")
    var logDirs = 1

    @Option(help: "The first broker's port. Controller ports start 10000 higher.")
    var port = 9092

    @Option(
        help: ArgumentHelp(
            "The directory for all nodes' configuration and data.", valueName: "dir"),
        completion: .directory)
    var data: String

    @Option(
        help:
            "The security protocol of all listeners. Configure certificates and secrets with --set."
    )
    var securityProtocol = SecurityProtocol.plaintext

    @Flag(help: "Restart nodes that exit.")
    var restart = false

    @Option(
        name: .customLong("set"), parsing: .singleValue,
        help: ArgumentHelp("Set a config on every node (repeatable).", valueName: "key=value"))
    var settings: [String] = []

    @Option(help: .hidden)
    var parentPipe: Int32?

    func validate() throws {
        guard (1...99).contains(controllers) else {
            throw ValidationError("--controllers must be between 1 and 99.")
        }
        guard (1...999).contains(brokers) else {
            throw ValidationError("--brokers must be between 1 and 999.")
        }
        guard (1...99).contains(logDirs) else {
            throw ValidationError("--log-dirs must be between 1 and 99.")
        }
        let last = 65_535 - DevPlan.controllerPortOffset - max(controllers, brokers)
        guard (1...last).contains(port) else {
            throw ValidationError(
                "--port must be between 1 and \(last), to leave space for the controller ports.")
        }
        guard !data.isEmpty else { throw ValidationError("--data must not be empty.") }
    }

    func run() async throws {
        let events = DevSupervisor.Events()
        ShutdownSignals.install(parentPipe: parentPipe) { signal in
            StandardOutput.announce("Ignoring \(signal)")
        } onStop: {
            events.yield(.stop(reason: $0))
        }
        try makeDirectories(data)
        let plan = DevPlan(
            directory: try absolutePath(data), controllers: controllers, brokers: brokers,
            logDirectories: logDirs, port: port, securityProtocol: securityProtocol,
            settings: settings)
        // The lock is held until the process exits.
        _ = try lock(plan.directory)
        DevClusterFile.awaitOrphans(of: plan)
        try plan.checkPorts()
        let resumed = try plan.prepare()
        // Report unusable credential files once here, instead of in every node's log.
        _ = try CallCredentials(ofNode: try plan.firstConfiguration())
        var supervisor = DevSupervisor(
            plan: plan, restart: restart, resumed: resumed, events: events)
        try await supervisor.run()
    }

    private func absolutePath(_ path: String) throws(CommandFailure) -> String {
        guard let resolved = realpath(path, nil) else {
            throw CommandFailure("can't use \(path): \(systemMessage(errno))")
        }
        defer { free(resolved) }
        return String(cString: resolved)
    }

    private func lock(_ directory: String) throws(CommandFailure) -> Int32 {
        let path = directory + "/.lock"
        let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else {
            throw CommandFailure(
                "can't write to \(directory): \(systemMessage(errno)); "
                    + "choose another directory with --data")
        }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            throw CommandFailure(
                "\(directory) is in use by another `millrace dev`; stop that one, "
                    + "or choose another directory with --data")
        }
        return descriptor
    }
}

extension SecurityProtocol: ExpressibleByArgument {}
