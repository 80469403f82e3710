package import Essentials

/// One node's view of itself and the cluster, which is available without an active controller.
public struct NodeReport: Sendable, Hashable {
    /// A voter of the metadata quorum, as seen by the reporting node.
    public struct Voter: Sendable, Hashable {
        public var id: Int32
        /// The id of the voter's metadata log directory; `nil` if unknown.
        public var directoryID: String?
        public var address: BrokerAddress
        /// Milliseconds since the node's last contact with the voter; `nil` if there was none since the node started.
        public var lastContactMs: Int64?
    }

    public var id: Int32
    public var role: NodeDescription.Role
    /// The address at which the node responded.
    public var address: BrokerAddress
    public var clusterID: String
    /// The node's release version.
    public var version: String
    /// The node's Raft state, such as "leader", "follower" or "candidate".
    public var quorumState: String
    public var leaderEpoch: Int32
    /// The quorum leader, if the node knows it.
    public var leaderID: Int32?
    /// The last leader that the node knew of.
    public var lastLeaderID: Int32?
    /// The end offset of the node's metadata log.
    public var logEndOffset: Int64
    /// The id of the node's metadata log directory.
    public var directoryID: String
    public var voters: [Voter]
    /// The brokers in the node's local metadata.
    public var brokers: [NodeDescription]
    /// The exclusive end offset of the records applied to the node's local metadata.
    public var metadataOffset: Int64
    /// Human-readable descriptions of problems that need an operator.
    public var problems: [String]
    /// The same as `problems`, classified.
    package var findings: [HealthFinding] = []

    /// The other voters with which the node had recent contact.
    public var reachableVoters: [Int32] {
        voters.filter { $0.id != id && $0.lastContactMs ?? .max < ClusterStatus.livenessWindowMs }
            .map(\.id)
    }
}

/// The reports of all reachable nodes, for diagnosing a cluster without an active controller.
public struct ClusterStatus: Sendable {
    /// The most recent contact of any node with a voter.
    public struct Contact: Sendable, Hashable {
        public var milliseconds: Int64
        public var reportedBy: NodeReport
    }

    public internal(set) var reports: [NodeReport] = []
    /// The errors of the nodes that did not respond.
    public internal(set) var failures: [BrokerAddress: MillraceError] = [:]

    /// A voter that had contact with another node within this time is considered live, even if this client cannot reach
    /// it.
    static let livenessWindowMs: Int64 = 1_500

    /// The report of the node with the longest metadata log.
    public var mostRecent: NodeReport? {
        reports.max {
            ($0.logEndOffset, $0.metadataOffset, $1.id) < (
                $1.logEndOffset, $1.metadataOffset, $0.id
            )
        }
    }

    /// The latest known voter set.
    public var voters: [NodeReport.Voter] { mostRecent?.voters ?? [] }

    /// The number of voters needed to elect a leader.
    public var majority: Int { voters.count / 2 + 1 }

    /// Returns the voter's own report, or `nil` if it did not respond or has a different metadata directory.
    public func report(of voter: NodeReport.Voter) -> NodeReport? {
        reports.first { report in
            report.role == .controller && report.id == voter.id
                && (voter.directoryID == nil || report.directoryID == voter.directoryID)
        }
    }

    /// Returns the most recent contact of any node with the voter.
    public func lastContact(with voter: Int32) -> Contact? {
        var last: Contact?
        for report in reports where report.id != voter {
            guard let elapsed = report.voters.first(where: { $0.id == voter })?.lastContactMs else {
                continue
            }
            if elapsed < last?.milliseconds ?? .max {
                last = Contact(milliseconds: elapsed, reportedBy: report)
            }
        }
        return last
    }

    /// The voters that responded, or had recent contact with another node.
    public var liveVoters: [NodeReport.Voter] {
        voters.filter { voter in
            if report(of: voter) != nil { return true }
            // Contacts are tracked by node id, so they may belong to a controller with a replaced disk.
            guard !hasDifferentDirectory(voter) else { return false }
            return lastContact(with: voter.id).map { $0.milliseconds < Self.livenessWindowMs }
                ?? false
        }
    }

    /// Returns whether the voter's node responded with a directory id that differs from the voter set.
    public func hasDifferentDirectory(_ voter: NodeReport.Voter) -> Bool {
        report(of: voter) == nil && reports.contains { $0.role == .controller && $0.id == voter.id }
    }

    /// The highest leader epoch that any node knows of.
    public var leaderEpoch: Int32? { reports.map(\.leaderEpoch).max() }

    /// The last known leader, taken from the report with the highest epoch.
    public var lastLeader: Int32? {
        reports.filter { $0.lastLeaderID != nil }.max { $0.leaderEpoch < $1.leaderEpoch }?
            .lastLeaderID
    }

    /// The cluster according to `mostRecent`.
    public var cluster: ClusterDescription {
        let controllers = voters.map { voter in
            NodeDescription(
                id: voter.id, role: .controller, host: voter.address.host, port: voter.address.port)
        }
        return ClusterDescription(
            clusterID: mostRecent?.clusterID ?? "", activeController: nil,
            nodes: (controllers + (mostRecent?.brokers ?? [])).sorted { $0.id < $1.id })
    }

    /// Whether a majority of the voters is live.
    public var canElectLeader: Bool { !voters.isEmpty && liveVoters.count >= majority }
}
