import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace topic alter`: changes a topic's configs or adds partitions.
struct TopicAlterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "alter",
        abstract: "Change a topic's configs, or add partitions.",
        discussion: """
            Config changes are applied atomically. Producers and consumer groups discover new partitions \
            automatically. Adding partitions changes the mapping of keys to partitions, so records with the same key are \
            not ordered across the change.
            """)

    @Argument(help: "The topic name.")
    var topic: String

    // The aliases match `millrace config alter`.
    @Option(
        name: [.long, .customLong("set")], parsing: .singleValue,
        help: ArgumentHelp(
            "Set a config, such as min.insync.replicas=2 (repeatable).", valueName: "key=value"))
    var config: [String] = []

    @Option(
        name: [.long, .customLong("delete")], parsing: .singleValue,
        help: ArgumentHelp("Reset a config to its default (repeatable).", valueName: "key"))
    var deleteConfig: [String] = []

    @Option(help: "The new total number of partitions. It can only be increased.")
    var partitions: Int32?

    @OptionGroup var dryRunOptions: DryRunOptions
    @OptionGroup var forceOptions: ConfigForceOptions

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        let changes = try changes
        if let partitions {
            guard partitions > 0 else {
                throw ValidationError("--partitions must be at least 1.")
            }
            guard changes.isEmpty else {
                throw ValidationError(
                    "--partitions can't be combined with config changes; run two separate commands."
                )
            }
        } else if changes.isEmpty {
            throw ValidationError(
                "Specify --config, --delete-config or --partitions.")
        }
    }

    private var changes: [ConfigAlteration] {
        get throws(ValidationError) {
            var changes: [ConfigAlteration] = []
            for text in config { changes.append(try .parse(text, option: "--config") { .set($0) }) }
            for text in deleteConfig {
                changes.append(try .parseKey(text, option: "--delete-config"))
            }
            try ConfigAlteration.rejectDuplicateKeys(changes)
            return changes
        }
    }

    func run() async throws {
        if let partitions { return try await addPartitions(to: partitions) }
        try await alterConfigs(
            of: .topic(topic), try changes, dryRun: dryRunOptions.dryRun, force: forceOptions.force,
            client: client,
            output: output.output)
    }

    private func addPartitions(to count: Int32) async throws {
        let (name, isDryRun) = (topic, dryRunOptions.dryRun)
        let created = try await client.withClient { client in
            let admin = Admin(client: client)
            let created = try await admin.createPartitions(
                of: name, upTo: count, validateOnly: isDryRun)
            if !isDryRun { _ = try await admin.waitForLeaders(name, partitions: Int(count)) }
            return created
        }
        let text =
            isDryRun
            ? "Topic \(name) would have \(count) partitions (\(created) added)"
            : "Topic \(name) now has \(count) partitions (\(created) added)"
        printResult(
            output.output,
            json: .object([
                ("name", .string(name)), ("partitions", JSONValue(count)),
                ("created", JSONValue(created)), ("dryRun", .bool(isDryRun)),
            ]), text: [text])
    }
}
