import CommandSupport
import Essentials
import Millrace

/// Describes a metadata quorum without a leader: the state of each voter, and how to recover.
struct LostQuorum {
    let survey: ClusterSurvey

    /// The voters that are down.
    private var missing: [NodeReport.Voter] {
        let living = Set(survey.livingVoters.map(\.id))
        return survey.voters.filter { !living.contains($0.id) }
    }

    private var count: String {
        "\(survey.livingVoters.count) of \(survey.voters.count) voters"
    }

    /// A one-line summary for standard error.
    var summary: String {
        guard !survey.voters.isEmpty else {
            return
                "no active controller, and no reachable node knows the voters; start the controllers"
        }
        guard !survey.canElect else {
            return
                "no active controller, although \(count) are up, which is a majority; check their logs"
        }
        let needed = survey.majority - survey.livingVoters.count
        let what =
            needed < missing.count
            ? "\(needed) of these controllers"
            : missing.count == 1 ? "this controller" : "these controllers"
        let names = missing.map { "\($0.id) at \($0.address)" }.joined(separator: ", ")
        return
            "no active controller: \(count) are up, and \(survey.majority) are needed; start \(what): "
            + names
    }

    /// The impact of the outage, and the steps to recover.
    var advice: [String] {
        var lines = [
            "Brokers keep serving the partitions they lead. Without an active controller, leaders can't fail over,"
                + " brokers can't join, and topics and configs can't be changed."
        ]
        let stopped = missing.filter { !survey.hasOtherDirectory($0) }
        if !stopped.isEmpty {
            lines.append(
                "Start the missing controllers on their original disks: millrace controller --config FILE."
                    + " Leave the brokers running, and do not format any directory.")
        }
        // R28: point to disaster recovery only if the voters that may still have their disks are not a majority.
        let replaced = survey.voters.filter(survey.hasOtherDirectory)
        if survey.voters.count - replaced.count < survey.majority, !replaced.isEmpty {
            lines.append(
                "These controllers run with a different directory ID than the one in the voter set: "
                    + replaced.map { "\($0.id)" }.joined(separator: ", ")
                    + ". Check that their disks are mounted. If the disks are permanently lost, see"
                    + " Deploy/disaster-recovery.md.")
        }
        for report in survey.reports.sorted(by: { $0.id < $1.id }) where report.role == .controller
        {
            lines += report.problems.map { "Controller \(report.id): \($0)." }
        }
        return lines
    }

    /// The last leader known to any node.
    var lastLeader: String {
        guard let id = survey.lastLeader else { return "unknown" }
        return "\(id), epoch \(survey.leaderEpoch ?? 0)\(heard(id).map { ", \($0)" } ?? "")"
    }

    /// Describes the last contact of any node with a voter, or returns `nil` if there was none.
    private func heard(_ id: Int32) -> String? {
        survey.contact(with: id).map { contact in
            "last seen \(ClockText.age(contact.milliseconds)) ago by \(name(contact.witness))"
        }
    }

    private func name(_ report: NodeReport) -> String { "\(report.role.rawValue) \(report.id)" }

    /// Returns a voter's state, as reported by the voter if it is reachable.
    func state(of voter: NodeReport.Voter) -> String {
        if let report = survey.report(of: voter) { return report.quorumState }
        return survey.hasOtherDirectory(voter) ? "disk lost" : "unreachable"
    }

    private func remark(on voter: NodeReport.Voter) -> String {
        if let report = survey.report(of: voter) {
            let heard = report.heardVoters.map { "\($0)" }
            return "log end \(report.logEndOffset), epoch \(report.leaderEpoch); in contact with "
                + (heard.isEmpty ? "no other voter" : heard.joined(separator: ", "))
        }
        return heard(voter.id) ?? "not seen by any reachable node"
    }

    var voterTable: [String] {
        var table = Table("VOTER", "ADDRESS", "STATE", "DETAILS")
        for voter in survey.voters.sorted(by: { $0.id < $1.id }) {
            table.add("\(voter.id)", "\(voter.address)", state(of: voter), remark(on: voter))
        }
        return table.lines
    }

    var voterJSON: JSONValue {
        .array(
            survey.voters.sorted { $0.id < $1.id }.map { voter in
                let report = survey.report(of: voter)
                let contact = survey.contact(with: voter.id)
                return .object([
                    ("id", JSONValue(voter.id)), ("directoryId", JSONValue(voter.directoryID)),
                    ("host", .string(voter.address.host)), ("port", JSONValue(voter.address.port)),
                    ("state", .string(state(of: voter))),
                    ("leaderEpoch", JSONValue(report?.leaderEpoch)),
                    ("logEndOffset", JSONValue(report?.logEndOffset)),
                    ("lastContactMs", JSONValue(contact?.milliseconds)),
                    ("lastContactBy", JSONValue(contact?.witness.id)),
                ])
            })
    }

    /// Prints the output of `quorum status` for a quorum without a leader.
    func printStatus(_ output: OutputFormat) {
        let best = survey.best
        printResult(
            output,
            json: .object([
                ("clusterId", JSONValue(best?.clusterID)), ("leaderId", .null),
                ("leaderEpoch", JSONValue(survey.leaderEpoch)),
                ("lastLeaderId", JSONValue(survey.lastLeader)),
                ("logEndOffset", JSONValue(best?.logEndOffset)),
                ("votersUp", JSONValue(survey.livingVoters.count)),
                ("votersNeeded", JSONValue(survey.majority)), ("voters", voterJSON),
                ("advice", .array(([summary] + advice).map { .string($0) })),
            ]),
            text: [
                "Cluster id:       \(best?.clusterID ?? "unknown")",
                "Leader id:        none",
                "Last leader:      \(lastLeader)",
                "Voters up:        \(count), and \(survey.majority) are needed to elect a leader",
                "",
            ] + voterTable + [""] + advice)
    }
}
