import AdminProtos
import Essentials
import Logging
import NIOPosix
import NodeCore
import RPC

/// Polls a starting dev cluster until it is ready to serve clients.
struct DevReadiness {
    let plan: DevPlan
    let events: DevSupervisor.Events

    /// The cluster's readiness, according to one controller.
    private enum Status {
        /// A description of what the cluster is still waiting for.
        case waitingFor(String)
        /// The cluster is ready; the payload lists the controllers that are not voters.
        case ready(observers: [DevPlan.Node])
    }

    /// Emits `ready` once there is an active controller and every broker is unfenced.
    func waitUntilReady() async {
        let logger = Logger(label: "dev") { _ in SwiftLogNoOpLogHandler() }
        let credentials =
            (try? CallCredentials(ofNode: try plan.firstNodeConfiguration())) ?? CallCredentials()
        let clients = plan.controllers.map { node in
            RPCClient(
                host: DevNetwork.loopback, port: node.port,
                eventLoop: MultiThreadedEventLoopGroup.singleton.next(), credentials: credentials,
                logger: logger)
        }
        defer { clients.forEach { $0.close() } }
        var nextReport = SystemClock.now + .seconds(15)
        var missing = "an active controller"
        while !Task.isCancelled {
            for client in clients {
                switch await status(client) {
                case .waitingFor(let what)?: missing = what
                case .ready(let observers)?: return events.yield(.ready(observers: observers))
                case nil: break
                }
            }
            if SystemClock.now > nextReport {
                events.yield(.waitingFor(missing))
                nextReport = SystemClock.now + .seconds(15)
            }
            try? await Task.sleep(for: .milliseconds(50))
        }
    }

    /// Queries one controller, and returns `nil` if the request fails.
    private func status(_ client: RPCClient) async -> Status? {
        do {
            let quorum = try await client.call(
                "/millrace.v1.Quorum/DescribeQuorum", WireDescribeQuorumRequest(),
                returning: WireDescribeQuorumResponse.self, timeout: .seconds(2))
            guard quorum.hasLeaderID else { return .waitingFor("an active controller") }
            let cluster = try await client.call(
                "/millrace.v1.Admin/DescribeCluster", WireDescribeClusterRequest(),
                returning: WireDescribeClusterResponse.self, timeout: .seconds(2))
            let serving = Set(
                cluster.nodes.filter { $0.role == "broker" && !$0.fenced }.map(\.id))
            let waiting = plan.brokers.filter { !serving.contains($0.id) }
            guard waiting.isEmpty else {
                return .waitingFor(
                    waiting.map { "\($0.name) (log: \($0.logPath))" }.joined(separator: ", "))
            }
            let voters = Set(quorum.voters.map(\.id))
            return .ready(observers: plan.controllers.filter { !voters.contains($0.id) })
        } catch {
            return nil
        }
    }
}
