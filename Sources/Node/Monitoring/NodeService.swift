import AdminProtos
import BrokerServices
import Controller
import Essentials
import Metadata
import NIOCore
import NodeCore
import Quorum
import RPC
import Replicas
import Storage

/// Describes this broker from local state, which needs no active controller.
struct NodeService: Sendable {
    let clusterID: String
    let local: NodeID
    let metadata: BrokerMetadata
    let replicas: ReplicaManager
    let load: LoadReporter
    let metricsCollector: NodeMetricsCollector
    let checks: BrokerChecks
    let lifecycle: BrokerLifecycle
    let shareGroups: ShareGroupRegistry
    let authorizer: Authorizer
    /// This broker's view of the quorum.
    let quorum: @Sendable () async throws -> QuorumView

    /// Registers `millrace.v1.Admin/DescribeNode`.
    func register(in router: inout Router) {
        router.unary(MethodPath.describeNode) {
            (_: WireDescribeNodeRequest, context) -> WireDescribeNodeResponse in
            WireDescribeNodeResponse(try await describe(for: context.caller), role: "broker")
        }
    }

    func describe(for caller: Caller) async throws -> NodeDescription {
        try authorizer.require(.describeCluster, of: caller)
        return NodeDescription(
            clusterID: clusterID, id: local, quorum: try await quorum(), image: metadata.current,
            problems: try await (checks.problems() + problems).map { HealthFinding($0) } + notes,
            disks: try await disks())
    }

    /// Whether `broker` is safe to stop, based on this broker's metadata and the last readiness that it received.
    func safeToStopStatus(of broker: NodeID) -> HealthStatus {
        metadata.current.safeToStopStatus(of: broker, ready: lifecycle.readiness?.readyBrokers)
    }

    private func disks() async throws -> [DiskDescription] {
        let (spaces, forecasts) = try await replicas.controlLoop.submit { [load] in
            (load.diskSpace, load.forecasts)
        }.get()
        return replicas.disks.disks.map { disk in
            let path = disk.directory.path
            return DiskDescription(
                path: path,
                error: disk.directory.health.failure.map { "\($0)" }
                    ?? (disk.isFull ? "it is full" : nil),
                space: spaces[path], timeUntilFull: forecasts[path]?.timeUntilFull)
        } + replicas.disks.unusable.map { DiskDescription(path: $0.path, error: "\($0.reason)") }
    }

    /// The health findings that an operator must act on.
    private var problems: [String] {
        let diskFindings = replicas.disks.disks.compactMap { disk -> String? in
            let path = disk.directory.path
            if let finding = disk.failureFinding { return finding }
            return disk.isFull ? "log directory \(path) is full; free some space there" : nil
        }
        let strays = replicas.disks.strayCount
        let strayFindings =
            strays == 0
            ? []
            : [
                "\(strays) stray logs are quarantined; run `millrace topic restore` to list and restore them"
            ]
        let limits =
            replicas.environment.limits.problems + metricsCollector.limitRejections.problems
        let findings = diskFindings + limits
        return findings + replicas.environment.unreadableLogs.findings + shareGroups.problems
            + replicas.disks.unusable.map { "log directory \($0.path) is unusable: \($0.reason)" }
            + strayFindings + replicas.stalls + metricsCollector.problems
    }

    private var notes: [HealthFinding] {
        (replicas.environment.lostRecords.notes + replicas.disks.disks.flatMap(\.journalNotes))
            .map { HealthFinding($0, isNote: true) }
    }
}
