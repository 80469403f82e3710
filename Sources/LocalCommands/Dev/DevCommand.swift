import ArgumentParser
import CommandSupport
import Configuration
import Glibc
import NIOCore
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

            In a container, use --bind 0.0.0.0, and --advertise with the address at which clients reach the first \
            broker. Repeat --advertise for clients in another network: each further address gets its own listener, \
            1000 ports higher. With either option, brokers replicate over 127.0.0.1, on ports 9000 higher.

            For a test harness, use --port 0 --output json. When the cluster is ready, the content of cluster.json \
            is printed as one line; all other messages go to standard error.
            """)

    @Option(help: "Number of controllers. Three tolerate one failure, five tolerate two.")
    var controllers = 3

    @Option(help: "Number of brokers.")
    var brokers = 3

    @Option(help: "Number of log directories per broker.")
    var logDirs = 1

    @Option(
        help: "The first broker's port, or 0 for free ports. Controller ports start 10000 higher.")
    var port = 9092

    @Option(
        help: ArgumentHelp(
            "The address on which brokers accept clients; 0.0.0.0 for all interfaces.",
            valueName: "host"))
    var bind = DevNetwork.loopback

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp(
            "The first broker's address for clients; further brokers have the next ports (repeatable). "
                + "Defaults to $MILLRACE_ADVERTISE, a comma-separated list.",
            valueName: "host[:port]"))
    var advertise: [String] = []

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

    @OptionGroup var output: OutputOptions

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
        let last = 65_535 - DevNetwork.controllerPortOffset - max(controllers, brokers)
        guard (0...last).contains(port) else {
            throw ValidationError(
                "--port must be between 0 and \(last), to leave space for the controller ports.")
        }
        guard !data.isEmpty else { throw ValidationError("--data must not be empty.") }
        guard
            Endpoint(bind + ":1")?.host == bind
                || (try? SocketAddress(ipAddress: bind, port: 1)) != nil
        else {
            throw ValidationError("--bind takes a host without a port, such as 0.0.0.0 or ::.")
        }
        _ = try advertisedAddresses()
    }

    private func advertisedAddresses() throws -> [DevNetwork.AdvertisedAddress] {
        let variable = "MILLRACE_ADVERTISE"
        let source = advertise.isEmpty ? variable : "--advertise"
        let texts =
            advertise.isEmpty
            ? processEnvironment()[variable, default: ""].split(separator: ",").map(String.init)
            : advertise
        guard texts.count <= DevNetwork.maxAdvertisedAddresses else {
            throw ValidationError(
                "\(source) takes at most \(DevNetwork.maxAdvertisedAddresses) addresses.")
        }
        return try texts.map { text in
            guard let address = DevNetwork.AdvertisedAddress(text) else {
                throw ValidationError(
                    "\(source): '\(text)' is not a HOST or HOST:PORT that clients can connect to, "
                        + "such as localhost:29092.")
            }
            guard (address.port ?? 0) + brokers - 1 <= 65_535 else {
                throw ValidationError(
                    "\(source): '\(text)' leaves no ports for the other brokers; use a lower port.")
            }
            return address
        }
    }

    func run() async throws {
        let events = DevSupervisor.Events()
        ShutdownSignals.install(parentPipe: parentPipe) { [format = output.output] signal in
            format.announce("Ignoring \(signal)")
        } onStop: {
            events.yield(.stop(reason: $0))
        }
        try makeDirectories(data)
        let directory = try absolutePath(data)
        // The lock is held until the process exits.
        _ = try lock(directory)
        let plan = try makePlan(in: directory)
        DevClusterFile.awaitOrphans(of: plan)
        try plan.checkPorts()
        let resumed = try plan.prepare()
        // Report unusable credential files and ignored settings here, because a container shows no node's log.
        let configuration = try plan.firstNodeConfiguration()
        _ = try CallCredentials(ofNode: configuration)
        for notice in configuration.notices { printError("millrace: \(notice)") }
        var supervisor = DevSupervisor(
            plan: plan, restart: restart, resumed: resumed, output: output.output, events: events)
        try await supervisor.run()
    }

    private func makePlan(in directory: String) throws -> DevPlan {
        let advertised = try advertisedAddresses()
        func plan(port: Int) -> DevPlan {
            DevPlan(
                directory: directory, controllers: controllers, brokers: brokers,
                logDirectories: logDirs,
                network: DevNetwork(
                    port: port, bindHost: bind, advertised: advertised,
                    securityProtocol: securityProtocol), settings: settings)
        }
        let requested = plan(port: port)
        guard port == 0 else { return requested }
        return try DevPlan.onFreePorts(
            preferring: DevClusterFile.previousPort(of: requested), plan(port:))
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
