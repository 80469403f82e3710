import CommandSupport
import Essentials
import Millrace

/// Describes a metadata quorum without a leader: the state of each voter, and how to recover.
struct LeaderlessQuorumReport {
    let clusterStatus: ClusterStatus

    /// The voters that are down.
    private var offlineVoters: [NodeReport.Voter] {
        let live = Set(clusterStatus.liveVoters.map(\.id))
        return clusterStatus.voters.filter { !live.contains($0.id) }
    }

    private var liveVotersText: String {
        "\(clusterStatus.liveVoters.count) of \(clusterStatus.voters.count) voters"
    }

    /// A one-line summary for standard error.
    var summary: String {
        guard !clusterStatus.voters.isEmpty else {
            return
                "no active controller, and no reachable node knows the voters; start the controllers"
        }
        guard !clusterStatus.canElectLeader else {
            return
                "no active controller, although \(liveVotersText) are up, which is a majority; check their logs"
        }
        let needed = clusterStatus.majority - clusterStatus.liveVoters.count
        let what =
            needed < offlineVoters.count
            ? "\(needed) of these controllers"
            : offlineVoters.count == 1 ? "this controller" : "these controllers"
        let names = offlineVoters.map { "\($0.id) at \($0.address)" }.joined(separator: ", ")
        return
            "no active controller: \(liveVotersText) are up, and \(clusterStatus.majority) are needed; start \(what): "
            + names
    }

    /// The impact of the outage, and the steps to recover.
    var advice: [String] {
        var lines = [
            "Brokers keep serving the partitions they lead. Without an active controller, leaders can't fail over,"
                + " brokers can't join, and topics and configs can't be changed."
        ]
        let stopped = offlineVoters.filter { !clusterStatus.hasDifferentDirectory($0) }
        if !stopped.isEmpty {
            lines.append(
                "Start the missing controllers on their original disks: millrace controller --config FILE."
                    + " Leave the brokers running, and do not format any directory.")
        }
        // R28: point to disaster recovery only if the voters that may still have their disks are not a majority.
        let replaced = clusterStatus.voters.filter(clusterStatus.hasDifferentDirectory)
        if clusterStatus.voters.count - replaced.count < clusterStatus.majority, !replaced.isEmpty {
            lines.append(
                "These controllers run with a different directory ID than the one in the voter set: "
                    + replaced.map { "\($0.id)" }.joined(separator: ", ")
                    + ". Check that their disks are mounted. If the disks are permanently lost, see"
                    + " Deploy/disaster-recovery.md.")
        }
        for report in clusterStatus.reports.sorted(by: { $0.id < $1.id })
        where report.role == .controller {
            lines += report.problems.map { "Controller \(report.id): \($0)." }
        }
        return lines
    }

    /// The last leader known to any node.
    var lastLeader: String {
        guard let id = clusterStatus.lastLeader else { return "unknown" }
        return
            "\(id), epoch \(clusterStatus.leaderEpoch ?? 0)\(lastContact(id).map { ", \($0)" } ?? "")"
    }

    /// Describes the last contact of any node with a voter, or returns `nil` if there was none.
    private func lastContact(_ id: Int32) -> String? {
        clusterStatus.lastContact(with: id).map { contact in
            "last seen \(TimeFormat.age(contact.milliseconds)) ago by \(name(contact.reportedBy))"
        }
    }

    private func name(_ report: NodeReport) -> String { "\(report.role.rawValue) \(report.id)" }

    /// Returns a voter's state, as reported by the voter if it is reachable.
    func state(of voter: NodeReport.Voter) -> String {
        if let report = clusterStatus.report(of: voter) { return report.quorumState }
        return clusterStatus.hasDifferentDirectory(voter) ? "disk lost" : "unreachable"
    }

    private func details(on voter: NodeReport.Voter) -> String {
        if let report = clusterStatus.report(of: voter) {
            let peers = report.reachableVoters.map { "\($0)" }
            return "log end \(report.logEndOffset), epoch \(report.leaderEpoch); in contact with "
                + (peers.isEmpty ? "no other voter" : peers.joined(separator: ", "))
        }
        return lastContact(voter.id) ?? "not seen by any reachable node"
    }

    var voterTable: [String] {
        var table = Table("VOTER", "ADDRESS", "STATE", "DETAILS")
        for voter in clusterStatus.voters.sorted(by: { $0.id < $1.id }) {
            table.add("\(voter.id)", "\(voter.address)", state(of: voter), details(on: voter))
        }
        return table.lines
    }

    var voterJSON: JSONValue {
        .array(
            clusterStatus.voters.sorted { $0.id < $1.id }.map { voter in
                let report = clusterStatus.report(of: voter)
                let contact = clusterStatus.lastContact(with: voter.id)
                return .object([
                    ("id", JSONValue(voter.id)), ("directoryId", JSONValue(voter.directoryID)),
                    ("host", .string(voter.address.host)), ("port", JSONValue(voter.address.port)),
                    ("state", .string(state(of: voter))),
                    ("leaderEpoch", JSONValue(report?.leaderEpoch)),
                    ("logEndOffset", JSONValue(report?.logEndOffset)),
                    ("lastContactMs", JSONValue(contact?.milliseconds)),
                    ("lastContactBy", JSONValue(contact?.reportedBy.id)),
                ])
            })
    }

    /// Prints the output of `quorum status` for a quorum without a leader.
    func printStatus(_ output: OutputFormat) {
        let best = clusterStatus.mostRecent
        printResult(
            output,
            json: .object([
                ("clusterId", JSONValue(best?.clusterID)), ("leaderId", .null),
                ("leaderEpoch", JSONValue(clusterStatus.leaderEpoch)),
                ("lastLeaderId", JSONValue(clusterStatus.lastLeader)),
                ("logEndOffset", JSONValue(best?.logEndOffset)),
                ("votersUp", JSONValue(clusterStatus.liveVoters.count)),
                ("votersNeeded", JSONValue(clusterStatus.majority)), ("voters", voterJSON),
                ("advice", .array(([summary] + advice).map { .string($0) })),
            ]),
            text: [
                "Cluster id:       \(best?.clusterID ?? "unknown")",
                "Leader id:        none",
                "Last leader:      \(lastLeader)",
                "Voters up:        \(liveVotersText), and \(clusterStatus.majority) are needed to elect a leader",
                "",
            ] + voterTable + [""] + advice)
    }
}
