import CommandSupport
import Configuration
import Essentials
import Glibc

/// Starts, monitors and gracefully stops the nodes of a dev cluster.
///
/// One task owns the supervisor and receives all events through a single queue.
struct DevSupervisor {
    enum Event: Sendable {
        case stop(reason: String)
        case exited(node: Int32, pid: pid_t, ChildProcess.Exit)
        case restart(node: Int32)
        /// The node logs are due for a size check.
        case rotateLogs
        case waitingFor(String)
        /// The cluster is ready; the payload lists the controllers that are not voters.
        case ready(observers: [DevPlan.Node])
        /// The nodes being stopped did not exit in time.
        case shutdownTimedOut(round: Int)
    }

    /// The thread-safe event queue.
    struct Events: Sendable {
        let stream: AsyncStream<Event>
        private let continuation: AsyncStream<Event>.Continuation

        init() {
            (stream, continuation) = AsyncStream.makeStream()
        }

        func yield(_ event: Event) {
            continuation.yield(event)
        }

        func yield(_ event: Event, after delay: Duration) {
            Task { [continuation] in
                try? await Task.sleep(for: delay)
                continuation.yield(event)
            }
        }
    }

    let plan: DevPlan
    let restart: Bool
    let resumed: Bool
    let output: OutputFormat
    let events: Events

    /// The time that nodes have to shut down gracefully.
    private static let shutdownTimeout: Duration = .seconds(20)

    /// The interval between log size checks.
    private static let logRotationInterval: Duration = .seconds(10)

    private let executable = ChildProcess.ownExecutable()
    private var pids: [Int32: pid_t] = [:]
    /// The number of consecutive restarts of each node.
    private var restartCounts: [Int32: Int] = [:]
    private var startTimes: [Int32: MonotonicTime] = [:]
    /// A node that has run this long counts as stable, which resets its restart backoff.
    private static let stableUptime: Duration = .seconds(2)
    private let pipeForChildren: Int32

    init(plan: DevPlan, restart: Bool, resumed: Bool, output: OutputFormat, events: Events) {
        self.plan = plan
        self.restart = restart
        self.resumed = resumed
        self.output = output
        self.events = events
        var ends: [Int32] = [-1, -1]
        if pipe(&ends) == 0 {
            // Only this process holds the write end, so the children read end-of-file when it exits for any reason.
            for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        }
        pipeForChildren = ends[0]
    }

    mutating func run() async throws {
        let count =
            counted(plan.controllers.count, "controller") + " and "
            + counted(plan.brokers.count, "broker")
        announce("\(resumed ? "Resuming" : "Starting") \(count) on \(plan.directory)")
        do {
            for node in plan.nodes { try start(node) }
            let readiness = Task { [plan, events] in
                await DevReadiness(plan: plan, events: events).waitUntilReady()
            }
            defer { readiness.cancel() }
            try await handleEvents()
        } catch {
            await stopAll()
            throw error
        }
        await stopAll()
    }

    private mutating func handleEvents() async throws {
        var isReady = false
        rotateLogs()
        for await event in events.stream {
            switch event {
            case .stop(let reason):
                announce("Stopping: \(reason)")
                return
            case .exited(let id, let pid, let exit):
                guard let node = plan.nodes.first(where: { $0.id == id }), pids[id] == pid else {
                    continue
                }
                pids[id] = nil
                try DevClusterFile.write(plan, pids: pids)
                let text = "\(node.name) (pid \(pid)) \(exit); log: \(node.logPath)"
                if let line = DevClusterFile.lastLine(of: node.logPath) {
                    announce("\(text)\n  last line: \(line)")
                } else {
                    announce(text)
                }
                try scheduleRestart(of: node, isReady: isReady)
            case .restart(let id):
                guard let node = plan.nodes.first(where: { $0.id == id }), pids[id] == nil else {
                    continue
                }
                try start(node)
                announce("Restarted \(node.name), pid \(pids[id] ?? 0)")
            case .rotateLogs:
                rotateLogs()
            case .waitingFor(let what):
                announce("Still waiting for \(what)")
            case .ready(let observers):
                isReady = true
                restartCounts = [:]
                printWelcome(observers)
                if output == .json {
                    StandardOutput.announce(DevClusterFile.json(plan, pids: pids).text())
                }
            case .shutdownTimedOut: break
            }
        }
    }

    private func rotateLogs() {
        for node in plan.nodes {
            do {
                try LogRotation.rotate(node.logPath)
            } catch {
                announce("\(error)")
            }
        }
        events.yield(.rotateLogs, after: Self.logRotationInterval)
    }

    private mutating func scheduleRestart(of node: DevPlan.Node, isReady: Bool) throws {
        guard restart else {
            guard isReady else {
                throw CommandFailure("\(node.name) exited before the cluster was ready")
            }
            guard !pids.isEmpty else { throw CommandFailure("all nodes have exited") }
            return
        }
        if let start = startTimes[node.id], SystemClock.now - start > Self.stableUptime {
            restartCounts[node.id] = 0
        }
        let attempts = restartCounts[node.id, default: 0]
        restartCounts[node.id] = attempts + 1
        // Exponential backoff keeps a node that fails at startup from restarting in a tight loop.
        let backoff = Backoff(initial: .milliseconds(100), limit: .milliseconds(12_800))
        events.yield(.restart(node: node.id), after: backoff.delay(after: attempts + 1))
    }

    private mutating func start(_ node: DevPlan.Node) throws(CommandFailure) {
        let pid = try ChildProcess.spawn(
            executable: executable,
            arguments: [
                node.role.rawValue, "--config", node.configurationPath,
                "--parent-pipe", String(ChildProcess.parentPipe),
            ], logPath: node.logPath, pipe: pipeForChildren)
        pids[node.id] = pid
        startTimes[node.id] = SystemClock.now
        ChildProcess.watch(pid) { [events, id = node.id] exit in
            events.yield(.exited(node: id, pid: pid, exit))
        }
        try DevClusterFile.write(plan, pids: pids)
    }

    /// Stops the brokers first, so that they can transfer their leaderships, and then the controllers.
    private mutating func stopAll() async {
        await stop(plan.brokers, round: 0)
        await stop(plan.controllers, round: 1)
        do {
            try DevClusterFile.write(plan, pids: [:])
        } catch {
            printError("millrace: \(error)")
        }
        announce("Stopped; the data is in \(plan.directory)")
    }

    private mutating func stop(_ nodes: [DevPlan.Node], round: Int) async {
        let ids = Set(nodes.map(\.id))
        for (id, pid) in pids where ids.contains(id) { kill(pid, SIGTERM) }
        events.yield(.shutdownTimedOut(round: round), after: Self.shutdownTimeout)
        guard pids.keys.contains(where: ids.contains) else { return }
        for await event in events.stream {
            switch event {
            case .exited(let id, let pid, let exit) where pids[id] == pid:
                pids[id] = nil
                if exit.code != 0, let node = plan.nodes.first(where: { $0.id == id }) {
                    announce("\(node.name) (pid \(pid)) \(exit); log: \(node.logPath)")
                }
            case .shutdownTimedOut(round):
                for (id, pid) in pids where ids.contains(id) {
                    announce("Node \(id) (pid \(pid)) did not shut down in time; killing it")
                    kill(pid, SIGKILL)
                }
            case .exited, .shutdownTimedOut, .stop, .restart, .rotateLogs, .waitingFor, .ready:
                break
            }
            guard pids.keys.contains(where: ids.contains) else { return }
        }
    }

    private func printWelcome(_ observers: [DevPlan.Node]) {
        let program = shellQuoted(CommandLine.arguments.first ?? "millrace")
        let option = plan.bootstrap == "127.0.0.1:9092" ? "" : " --bootstrap \(plan.bootstrap)"
        announce(
            """
            Ready. Bootstrap address: \(plan.bootstrap)
            Try, in another terminal:
              \(program) topic create greetings --partitions 6\(option)
              echo hello | \(program) produce greetings\(option)
              \(program) consume greetings --from-beginning --exit-at-end\(option)
              \(program) quorum status\(option)
            Ctrl-C stops the cluster and keeps the data.
            """)
        if (try? plan.firstNodeConfiguration().consoleEnabled) != false {
            let scheme = plan.network.securityProtocol.usesTLS ? "https" : "http"
            announce("Web console: \(scheme)://\(plan.bootstrap)/console/")
        }
        if plan.network.securityProtocol != .plaintext {
            announce("These commands need --profile, or --ca and credentials; see their --help.")
        } else if (try? plan.firstNodeConfiguration().authorization) != .enforce {
            let who =
                plan.network.isLocal
                ? "every user of this machine" : "every client that can connect"
            announce("Security is disabled: \(who) has full access to the cluster.")
        }
        printListeners()
        for node in observers {
            announce(
                "\(node.name) is an observer; to make it a voter, run:\n  \(program) quorum add-voter "
                    + "\(node.id)@\(DevNetwork.loopback):\(node.port)\(option)")
        }
    }

    private func printListeners() {
        guard let broker = plan.brokers.first, broker.listeners.count > 1 else { return }
        for listener in broker.clientListeners {
            announce("Broker 1 listens on \(listener.bound), advertised as \(listener.advertised).")
        }
        announce(
            plan.network.advertised.isEmpty
                ? "If clients use another address, set it with --advertise or $MILLRACE_ADVERTISE."
                : "Inside this machine or container, use --bootstrap \(broker.nodeListener.bound).")
    }

    private func announce(_ text: String) {
        output.announce(text)
    }
}

extension OutputFormat {
    /// Prints a progress message; with JSON output it goes to standard error.
    func announce(_ text: String) {
        switch self {
        case .text: StandardOutput.announce(text)
        case .json: printError(text)
        }
    }
}
