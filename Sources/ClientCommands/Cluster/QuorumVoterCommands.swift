import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// A voter argument: `ID@HOST:PORT[/DIRECTORY-ID]` or `ID[/DIRECTORY-ID]`.
struct VoterArgument: Hashable, Sendable {
    var id: Int32
    var address: BrokerAddress?
    var directoryID: String?

    /// Parses the argument of `quorum add-voter`.
    static func withAddress(_ text: String) throws(ValidationError) -> VoterArgument {
        let malformed = ValidationError(
            "'\(text)' is not ID@HOST:PORT[/DIRECTORY-ID]. Use the controller's node.id and listener,"
                + " for example 1004@127.0.0.1:19095.")
        guard let at = text.firstIndex(of: "@") else { throw malformed }
        let (rest, directory) = try split(text[text.index(after: at)...])
        guard let id = Int32(text[..<at]), id >= 0, let address = BrokerAddress(rest) else {
            throw malformed
        }
        return VoterArgument(id: id, address: address, directoryID: directory)
    }

    /// Parses the argument of `quorum remove-voter`.
    static func withoutAddress(_ text: String) throws(ValidationError) -> VoterArgument {
        let (rest, directory) = try split(text[...])
        guard let id = Int32(rest), id >= 0 else {
            throw ValidationError(
                "'\(text)' is not ID[/DIRECTORY-ID]. Use the voter's node ID, for example 1004.")
        }
        return VoterArgument(id: id, address: nil, directoryID: directory)
    }

    private static func split(
        _ text: Substring
    ) throws(ValidationError) -> (Substring, directory: String?) {
        guard let slash = text.firstIndex(of: "/") else { return (text, nil) }
        let directory = String(text[text.index(after: slash)...])
        guard UniqueID(directory) != nil else {
            throw ValidationError(
                "'\(directory)' is not a directory ID; `millrace storage info` shows a node's IDs.")
        }
        return (text[..<slash], directory)
    }
}

/// The `--timeout` option of quorum changes.
struct QuorumTimeoutOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp("How long to wait for the change to complete.", valueName: "seconds"))
    var timeout = 30

    func validate() throws {
        guard (1...3_600).contains(timeout) else {
            throw ValidationError("--timeout must be between 1 and 3600 seconds.")
        }
    }

    var duration: Duration { .seconds(timeout) }
}

/// The `--force` flag for voter changes that would leave no live majority.
struct VoterForceOptions: ParsableArguments {
    @Flag(
        help: """
            Apply the change even if the live, caught-up voters would not form a majority. The quorum then \
            has no leader until enough of the remaining voters return.
            """)
    var force = false

    /// Runs a voter change, and explains the consequences if a forced change times out.
    func explainingTimeout<Value>(_ change: () async throws -> Value) async throws -> Value {
        do {
            return try await change()
        } catch let error as MillraceError where force && error.isRetriable {
            throw CommandFailure(
                "the change was not confirmed (\(error.message)). If it was written, it stays uncommitted until a "
                    + "majority of the new voters is up, and the next leader may discard it; check with "
                    + "`millrace quorum status`")
        }
    }
}

/// `millrace quorum add-voter`: promotes an observer to a voter.
struct QuorumAddVoterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "add-voter",
        abstract: "Add a running controller to the quorum as a voter.",
        discussion: """
            Format the controller with --no-initial-controllers and start it first. The command waits until it has \
            caught up. Only one voter change can be in progress at a time. Prefer an odd number of voters: four \
            tolerate no more failures than three.

            Also use this command after replacing a controller's disk. If a stopped voter has the same node ID and a \
            different directory ID, the running controller replaces it.
            """)

    @Argument(
        help: ArgumentHelp(
            "The controller's node.id and listener. The metadata directory ID is required"
                + " only if several controllers share this node.id.",
            valueName: "id@host:port[/directory-id]"))
    var voter: String

    @OptionGroup var dryRunOptions: DryRunOptions
    @OptionGroup var forceOptions: VoterForceOptions
    @OptionGroup var timeoutOptions: QuorumTimeoutOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        _ = try VoterArgument.withAddress(voter)
    }

    func run() async throws {
        let voter = try VoterArgument.withAddress(voter)
        guard let address = voter.address else { return }
        let voters = try await client.withClient { client in
            try await forceOptions.explainingTimeout {
                try await Admin(client: client).addVoter(
                    voter.id, at: address, directoryID: voter.directoryID,
                    force: forceOptions.force,
                    validateOnly: dryRunOptions.dryRun, timeout: timeoutOptions.duration)
            }
        }
        let outcome = dryRunOptions.dryRun ? "would become a voter" : "is now a voter"
        printResult(
            output.output, json: voters.votersJSON(dryRun: dryRunOptions.dryRun),
            text: ["Controller \(voter.id) \(outcome). Voters: \(voters.voterText)"])
    }
}

/// `millrace quorum remove-voter`: demotes a voter to an observer.
struct QuorumRemoveVoterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove-voter",
        abstract: "Remove a voter from the quorum, whether it is running or not.",
        discussion: """
            The change is rejected if the remaining live, caught-up voters would not form a majority, so remove \
            failed voters first. A removed controller remains an observer until it is stopped. To replace a voter's \
            lost disk, do not remove the voter; run `add-voter` instead.
            """)

    @Argument(
        help: ArgumentHelp(
            "The voter's node ID. If a directory ID is given, it must match too.",
            valueName: "id[/directory-id]"))
    var voter: String

    @OptionGroup var dryRunOptions: DryRunOptions
    @OptionGroup var forceOptions: VoterForceOptions
    @OptionGroup var timeoutOptions: QuorumTimeoutOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        _ = try VoterArgument.withoutAddress(voter)
    }

    func run() async throws {
        let voter = try VoterArgument.withoutAddress(voter)
        let voters = try await client.withClient { client in
            try await forceOptions.explainingTimeout {
                try await Admin(client: client).removeVoter(
                    voter.id, directoryID: voter.directoryID, force: forceOptions.force,
                    validateOnly: dryRunOptions.dryRun, timeout: timeoutOptions.duration)
            }
        }
        let outcome = dryRunOptions.dryRun ? "would no longer be a voter" : "is no longer a voter"
        printResult(
            output.output, json: voters.votersJSON(dryRun: dryRunOptions.dryRun),
            text: ["Controller \(voter.id) \(outcome). Voters: \(voters.voterText)"])
    }
}

/// `millrace quorum transfer`: transfers the quorum leadership to another voter.
struct QuorumTransferCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "transfer",
        abstract: "Transfer quorum leadership to another voter, for example before maintenance.",
        discussion:
            "If the target voter is down or lagging, the transfer is rejected and the leader does not change."
    )

    @Option(
        help: ArgumentHelp(
            "The node ID of the new leader. Defaults to the most up-to-date voter.", valueName: "id"
        ))
    var to: Int32?

    @OptionGroup var timeoutOptions: QuorumTimeoutOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if let to, to < 0 { throw ValidationError("--to must be a voter's node ID.") }
    }

    func run() async throws {
        let leader = try await client.withClient { client in
            try await Admin(client: client).transferLeadership(
                to: to, timeout: timeoutOptions.duration)
        }
        printResult(
            output.output,
            json: .object([
                ("leaderId", JSONValue(leader.id)), ("leaderEpoch", JSONValue(leader.epoch)),
            ]),
            text: ["Controller \(leader.id) is now the leader, epoch \(leader.epoch)"])
    }
}

extension [QuorumReplicaDescription] {
    fileprivate func votersJSON(dryRun: Bool) -> JSONValue {
        .object([("voters", .array(map(\.json))), ("dryRun", .bool(dryRun))])
    }
}
