import Millrace

/// A metadata quorum without a leader, in words: what is known, from whom, since when, and what to do.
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

    /// The one line for standard error.
    var summary: String {
        guard !survey.voters.isEmpty else {
            return
                "no controller leads, and no node that answers knows the voters; start the controllers"
        }
        guard !survey.canElect else {
            return "no controller leads, though \(count) are up, which is enough; see their logs"
        }
        let needed = survey.majority - survey.livingVoters.count
        let what =
            needed < missing.count
            ? "\(needed) of these controllers"
            : missing.count == 1 ? "this controller" : "these controllers"
        let names = missing.map { "\($0.id) at \($0.address)" }.joined(separator: ", ")
        return
            "no controller leads: \(count) are up, and \(survey.majority) are needed; start \(what): "
            + names
    }

    /// What to do, and what goes on meanwhile.
    var advice: [String] {
        var lines = [
            "Brokers go on serving the partitions they lead. Until a controller leads, nothing fails over,"
                + " no broker can join, and topics and configs can't be changed."
        ]
        let stopped = missing.filter { !survey.hasOtherDirectory($0) }
        if !stopped.isEmpty {
            lines.append(
                "Start the missing controllers on their old disks: millrace controller --config FILE."
                    + " Leave the brokers running, and format nothing.")
        }
        // R28: the page for lost disks is named only if the voters that may still have theirs are too few.
        let replaced = survey.voters.filter(survey.hasOtherDirectory)
        if survey.voters.count - replaced.count < survey.majority, !replaced.isEmpty {
            lines.append(
                "These controllers run with other directories than those that vote: "
                    + replaced.map { "\($0.id)" }.joined(separator: ", ")
                    + ". Check that their disks are mounted. If the disks are lost for good, see"
                    + " Deploy/lost-quorum.md.")
        }
        for report in survey.reports.sorted(by: { $0.id < $1.id }) where report.role == .controller
        {
            lines += report.problems.map { "Controller \(report.id): \($0)." }
        }
        return lines
    }

    /// The last leader that any of the nodes knows of.
    var lastLeader: String {
        guard let id = survey.lastLeader else { return "not known" }
        return "\(id), epoch \(survey.leaderEpoch ?? 0)\(heard(id).map { ", \($0)" } ?? "")"
    }

    /// When a voter was last heard from, and by whom; `nil` if never.
    private func heard(_ id: Int32) -> String? {
        survey.contact(with: id).map { contact in
            "last heard from \(ClockText.age(contact.milliseconds)) ago by \(name(contact.witness))"
        }
    }

    private func name(_ report: NodeReport) -> String { "\(report.role.rawValue) \(report.id)" }

    /// A voter's state, by itself if it answers.
    func state(of voter: NodeReport.Voter) -> String {
        if let report = survey.report(of: voter) { return report.quorumState }
        return survey.hasOtherDirectory(voter) ? "lost its disk" : "unreachable"
    }

    /// What else the output says of a voter.
    private func remark(on voter: NodeReport.Voter) -> String {
        if let report = survey.report(of: voter) {
            let heard = report.heardVoters.map { "\($0)" }
            return "log end \(report.logEndOffset), epoch \(report.leaderEpoch); hears "
                + (heard.isEmpty ? "no other voter" : heard.joined(separator: ", "))
        }
        return heard(voter.id) ?? "nobody that answers has heard from it"
    }

    var voterTable: [String] {
        var table = Table("VOTER", "ADDRESS", "STATE", "KNOWN")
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
                    ("lastHeardMs", JSONValue(contact?.milliseconds)),
                    ("lastHeardBy", JSONValue(contact?.witness.id)),
                ])
            })
    }

    /// What `quorum status` shows in place of the leader's view.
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
                "Cluster id:       \(best?.clusterID ?? "not known")",
                "Leader id:        none",
                "Last leader:      \(lastLeader)",
                "Voters up:        \(count), and \(survey.majority) are needed to elect a leader",
                "",
            ] + voterTable + [""] + advice)
    }
}
