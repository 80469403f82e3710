import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace quorum`: inspects and manages the metadata quorum.
package struct QuorumCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "quorum", abstract: "Inspect and manage the controller quorum.",
        subcommands: [
            QuorumStatusCommand.self, QuorumReplicationCommand.self, QuorumWatchCommand.self,
            QuorumAddVoterCommand.self, QuorumRemoveVoterCommand.self,
            QuorumTransferCommand.self,
        ], defaultSubcommand: QuorumStatusCommand.self)
}

struct QuorumStatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show the quorum's leader, epoch, log offsets and voters.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let result = try await client.withClient(notice: nil) { client in
            let admin = Admin(client: client)
            return try await ActiveControllerQuery(admin: admin).run {
                limit throws(MillraceError) in
                try await admin.describeQuorum(timeout: limit)
            }
        }
        switch result {
        case .response(let quorum): show(quorum)
        case .leaderless(let clusterStatus):
            let lost = LeaderlessQuorumReport(clusterStatus: clusterStatus)
            lost.printStatus(output.output)
            throw CommandFailure(lost.summary)
        }
    }

    private func show(_ quorum: QuorumDescription) {
        let voterIDs = quorum.voters.map(\.id)
        printResult(
            output.output, json: quorum.json,
            text: [
                "Cluster id:       \(quorum.clusterID)",
                "Leader id:        \(quorum.leaderID.map { "\($0)" } ?? "none")",
                "Leader epoch:     \(quorum.leaderEpoch)",
                "High watermark:   \(quorum.highWatermark)",
                "Log:              \(quorum.logText)",
                "Snapshot:         \(quorum.snapshot.map(\.text) ?? "none")",
                "Max voter lag:    \(maxLag(of: quorum))",
                "Voters:           \(quorum.voters.voterText)",
                "Observers:        \(list(quorum.observers.filter { !voterIDs.contains($0.id) }))",
            ]
                + quorum.replacedDirectories.map {
                    "Controller \($0.id) runs with the new directory \($0.directoryID ?? "-"), which is not in the "
                        + "voter set; replace the old directory with `millrace quorum add-voter`"
                })
    }

    private func maxLag(of quorum: QuorumDescription) -> String {
        let known = "\(quorum.voters.compactMap(\.lag).max() ?? 0)"
        let unreachable = quorum.unreachableVoters
        return unreachable.isEmpty ? known : "\(known) (unreachable: \(list(unreachable)))"
    }

    private func list(_ replicas: [QuorumReplicaDescription]) -> String {
        replicas.isEmpty
            ? "none" : replicas.map(\.id).sorted().map { "\($0)" }.joined(separator: ", ")
    }
}

extension QuorumDescription {
    /// The voters that have not fetched from the leader recently.
    var unreachableVoters: [QuorumReplicaDescription] { voters.filter(isUnreachable) }

    /// The observers that have a voter's node ID but another directory ID, as after a disk replacement.
    fileprivate var replacedDirectories: [QuorumReplicaDescription] {
        observers.filter { observer in
            !isUnreachable(observer)
                && voters.contains {
                    $0.id == observer.id && $0.directoryID != observer.directoryID
                }
        }
    }

    private func isUnreachable(_ replica: QuorumReplicaDescription) -> Bool {
        // Use the leader's clock: its own entry carries the time of this response.
        let now = voters.compactMap(\.lastFetchTimestamp).max() ?? 0
        return now - (replica.lastFetchTimestamp ?? .min / 2) > 2_500
    }

    var json: JSONValue {
        .object([
            ("clusterId", .string(clusterID)),
            ("leaderId", JSONValue(leaderID)),
            ("leaderEpoch", JSONValue(leaderEpoch)),
            ("highWatermark", JSONValue(highWatermark)),
            ("logStartOffset", JSONValue(logStartOffset)),
            ("logEndOffset", JSONValue(logEndOffset)),
            ("snapshot", snapshot.map(\.json) ?? .null),
            ("voters", .array(voters.map(\.json))),
            ("observers", .array(observers.map(\.json))),
        ])
    }

    /// The offset range of the leader's log, with an exclusive end.
    var logText: String {
        guard let start = logStartOffset, let end = logEndOffset else { return "unknown" }
        return "\(start) to \(end)"
    }
}

extension SnapshotDescription {
    var text: String {
        let size = sizeBytes.map { ", \(byteText($0))" } ?? ""
        return "up to \(endOffset), epoch \(epoch)\(size)"
    }

    fileprivate var json: JSONValue {
        .object([
            ("endOffset", JSONValue(endOffset)), ("epoch", JSONValue(epoch)),
            ("sizeBytes", JSONValue(sizeBytes)),
        ])
    }
}

extension [QuorumReplicaDescription] {
    /// The voters in the syntax of `quorum add-voter`, without directory IDs.
    var voterText: String {
        let voters = self.sorted { $0.id < $1.id }.map { voter in
            voter.host.isEmpty
                ? "\(voter.id)"
                : "\(voter.id)@\(BrokerAddress(host: voter.host, port: voter.port))"
        }
        return voters.isEmpty ? "none" : voters.joined(separator: ", ")
    }
}

struct QuorumReplicationCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replication",
        abstract: "Show the log end offset, lag and last fetch of each voter and observer.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let quorum = try await client.withClient { try await Admin(client: $0).describeQuorum() }
        var rows = quorum.voters.map { replica in
            (replica, replica.id == quorum.leaderID ? "leader" : "follower")
        }
        rows += quorum.observers.map { ($0, "observer") }
        var table = Table(
            "NODE", "DIRECTORY", "LOG END", "LAG", "LAST FETCH", "LAST CAUGHT UP", "STATUS")
        for (replica, status) in rows {
            table.add(
                "\(replica.id)", replica.directoryID ?? "-",
                replica.logEndOffset.map { "\($0)" } ?? "-", replica.lag.map { "\($0)" } ?? "-",
                age(replica.lastFetchTimestamp, of: status),
                age(replica.lastCaughtUpTimestamp, of: status), status)
        }
        let json = rows.map { replica, status in
            guard case .object(let fields) = replica.json else { return JSONValue.null }
            return .object(fields + [("status", .string(status))])
        }
        printResult(
            output.output,
            json: .object([
                ("leaderId", JSONValue(quorum.leaderID)),
                ("leaderEpoch", JSONValue(quorum.leaderEpoch)),
                ("logStartOffset", JSONValue(quorum.logStartOffset)),
                ("logEndOffset", JSONValue(quorum.logEndOffset)),
                ("snapshot", quorum.snapshot.map(\.json) ?? .null),
                ("replicas", .array(json)),
            ]),
            text: table.lines + [
                "",
                "Leader log: \(quorum.logText). Snapshot: "
                    + "\(quorum.snapshot?.text ?? "none").",
            ])
    }

    /// Formats the age of a fetch timestamp, which the leader does not have.
    private func age(_ timestamp: Int64?, of status: String) -> String {
        if status == "leader" { return "-" }
        guard let timestamp else { return "never" }
        return "\(TimeFormat.age(SystemClock.unixMilliseconds - timestamp)) ago"
    }
}

extension QuorumReplicaDescription {
    var json: JSONValue {
        .object([
            ("id", JSONValue(id)), ("directoryId", JSONValue(directoryID)),
            ("logEndOffset", JSONValue(logEndOffset)), ("lag", JSONValue(lag)),
            ("lastFetchTimestamp", JSONValue(lastFetchTimestamp)),
            ("lastCaughtUpTimestamp", JSONValue(lastCaughtUpTimestamp)),
            ("host", JSONValue(host.isEmpty ? nil : host)), ("port", JSONValue(port)),
        ])
    }
}
