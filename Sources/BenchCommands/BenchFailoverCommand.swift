import ArgumentParser
import CommandSupport
import Glibc
import Millrace

/// `millrace bench failover`: measures how long the cluster is unavailable after a leader fails.
struct BenchFailoverCommand: AsyncParsableCommand {
    enum Role: String, ExpressibleByArgument, CaseIterable { case broker, controller }
    enum Signal: String, ExpressibleByArgument, CaseIterable { case kill, term }

    static let configuration = CommandConfiguration(
        commandName: "failover",
        abstract: "Measure failover time by killing a partition leader or the active controller.",
        discussion: """
            With --role broker, a producer sends records at a fixed rate with acks=all to partitions led by one \
            broker, and that broker is killed. The report shows the longest time without an acknowledged write in \
            each run, and verifies that no acknowledged record was lost.

            With --role controller, the active controller is killed and a topic is created. The report shows how long \
            the creation took, including client retries.

            Only processes listed in --cluster-json are signaled. The failed node must restart and catch up between \
            runs, so more than one run requires `millrace dev --restart`.
            """)

    @Option(
        help: "The node to stop: 'broker' (the partition leader) or 'controller' (the active one).")
    var role: Role

    @Option(help: "The signal to send: 'kill' (SIGKILL) or 'term' (SIGTERM, a graceful shutdown).")
    var signal: Signal = .kill

    @Flag(help: "Pause the process with SIGSTOP instead, and resume it afterwards.")
    var pause = false

    @Option(help: "Number of runs.")
    var runs = 50

    @Option(help: "Number of partitions led by the failed broker.")
    var partitions: Int32 = 1

    @Option(help: "Records per second, with --role broker.")
    var rate = 1000

    @Option(
        help: "Seconds to wait for the failover, or for the failed node to recover.")
    var timeout = 60

    @OptionGroup var cluster: BenchClusterOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard cluster.clusterJSON != nil else {
            throw ValidationError(
                "Specify --cluster-json, the cluster.json of the cluster under test.")
        }
        guard rate > 0, rate <= 100_000, timeout > 0 else {
            throw ValidationError("--rate must be between 1 and 100000, and --timeout positive.")
        }
        guard role == .broker || partitions == 1 else {
            throw ValidationError("--partitions requires --role broker.")
        }
        guard (1...10_000).contains(runs), (1...100_000).contains(partitions) else {
            throw ValidationError(
                "--runs must be between 1 and 10000, and --partitions between 1 and 100000.")
        }
    }

    func run() async throws {
        guard let file = cluster.clusterJSON else { return }
        let fault: BenchFault =
            pause
            ? .pause
            : .signal(
                signal == .kill ? SIGKILL : SIGTERM, name: "SIG" + signal.rawValue.uppercased())
        try await client.withClient { client in
            switch role {
            case .broker:
                let bench = BenchLeaderFailover(
                    client: client, clusterJSON: file, fault: fault, runs: runs,
                    partitions: partitions, rate: rate, timeout: .seconds(timeout))
                let outcome = try await bench.run()
                bench.report(outcome).print(output.output)
                guard outcome.missing == 0 else {
                    throw CommandFailure("acknowledged records are missing")
                }
            case .controller:
                let bench = BenchControllerFailover(
                    admin: Admin(client: client), clusterJSON: file, fault: fault, runs: runs,
                    timeout: .seconds(timeout))
                bench.report(try await bench.run()).print(output.output)
            }
        }
    }
}
