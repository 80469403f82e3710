package import Essentials

/// What one node says of itself and of the cluster, whether or not a controller leads.
public struct NodeReport: Sendable, Hashable {
    /// A voter of the metadata quorum, as the node knows it.
    public struct Voter: Sendable, Hashable {
        public var id: Int32
        /// The id of its metadata log directory; `nil` when not known.
        public var directoryID: String?
        public var address: BrokerAddress
        /// How many milliseconds ago the node last heard from it; `nil` if not since it started.
        public var heardMs: Int64?
    }

    public var id: Int32
    public var role: NodeDescription.Role
    /// Where it answered.
    public var address: BrokerAddress
    public var clusterID: String
    /// Its release.
    public var version: String
    /// What it is in the quorum, such as "leader", "follower" or "candidate".
    public var quorumState: String
    public var leaderEpoch: Int32
    /// The controller that leads, as far as this node knows.
    public var leaderID: Int32?
    /// The last leader that the node knew of.
    public var lastLeaderID: Int32?
    /// Where its metadata log ends.
    public var logEndOffset: Int64
    /// The id of its own metadata log directory.
    public var directoryID: String
    public var voters: [Voter]
    /// The brokers, by its copy of the metadata.
    public var brokers: [NodeDescription]
    /// Exclusive end of the records that this copy is the result of.
    public var metadataOffset: Int64
    /// What its operator should repair, each in a sentence.
    public var problems: [String]
    /// The same as `problems`, classified.
    package var findings: [HealthFinding] = []

    /// The other voters that the node has heard from lately.
    public var heardVoters: [Int32] {
        voters.filter { $0.id != id && $0.heardMs ?? .max < ClusterSurvey.recently }.map(\.id)
    }
}

/// The answers of all nodes that can be reached, for the time when no controller speaks for the cluster.
public struct ClusterSurvey: Sendable {
    /// When a voter was last heard from.
    public struct Contact: Sendable, Hashable {
        public var milliseconds: Int64
        /// Which node says so.
        public var witness: NodeReport
    }

    public internal(set) var reports: [NodeReport] = []
    /// Why the other nodes did not answer.
    public internal(set) var failures: [BrokerAddress: MillraceError] = [:]

    /// In milliseconds.
    ///
    /// A voter that another node has heard from within this time is taken to be up, even if it does not
    /// answer this client.
    static let recently: Int64 = 1_500

    /// The node with the longest metadata log: it has the newest knowledge of the cluster.
    public var best: NodeReport? {
        reports.max {
            ($0.logEndOffset, $0.metadataOffset, $1.id) < (
                $1.logEndOffset, $1.metadataOffset, $0.id
            )
        }
    }

    /// The voters in force, as far as is known.
    public var voters: [NodeReport.Voter] { best?.voters ?? [] }

    /// How many voters have to be up for one of them to lead.
    public var majority: Int { voters.count / 2 + 1 }

    /// The voter's own answer; `nil` while it does not answer, or has lost the disk that it voted with.
    public func report(of voter: NodeReport.Voter) -> NodeReport? {
        reports.first { report in
            report.role == .controller && report.id == voter.id
                && (voter.directoryID == nil || report.directoryID == voter.directoryID)
        }
    }

    /// The last time that any node heard from a voter.
    public func contact(with voter: Int32) -> Contact? {
        var last: Contact?
        for report in reports where report.id != voter {
            guard let heard = report.voters.first(where: { $0.id == voter })?.heardMs else {
                continue
            }
            if heard < last?.milliseconds ?? .max {
                last = Contact(milliseconds: heard, witness: report)
            }
        }
        return last
    }

    /// The voters that are up: they answer, or other nodes have heard from them lately.
    public var livingVoters: [NodeReport.Voter] {
        voters.filter { voter in
            if report(of: voter) != nil { return true }
            // Contacts are known by node id, so they may be those of the controller with the new disk.
            guard !hasOtherDirectory(voter) else { return false }
            return contact(with: voter.id).map { $0.milliseconds < Self.recently } ?? false
        }
    }

    /// Whether the voter's node responds, but with another directory than the one that votes.
    public func hasOtherDirectory(_ voter: NodeReport.Voter) -> Bool {
        report(of: voter) == nil && reports.contains { $0.role == .controller && $0.id == voter.id }
    }

    /// The highest leader epoch that any node knows of.
    public var leaderEpoch: Int32? { reports.map(\.leaderEpoch).max() }

    /// The last leader that any node has known: that of the highest epoch, if they name several.
    public var lastLeader: Int32? {
        reports.filter { $0.lastLeaderID != nil }.max { $0.leaderEpoch < $1.leaderEpoch }?
            .lastLeaderID
    }

    /// The cluster as `best` describes it.
    public var cluster: ClusterDescription {
        let controllers = voters.map { voter in
            NodeDescription(
                id: voter.id, role: .controller, host: voter.address.host, port: voter.address.port)
        }
        return ClusterDescription(
            clusterID: best?.clusterID ?? "", activeController: nil,
            nodes: (controllers + (best?.brokers ?? [])).sorted { $0.id < $1.id })
    }

    /// Whether enough voters are up to elect a leader.
    public var canElect: Bool { !voters.isEmpty && livingVoters.count >= majority }
}
