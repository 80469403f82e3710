import ArgumentParser
import Millrace

/// `millrace topic alter`: other configs, or more partitions.
struct TopicAlterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "alter",
        abstract: "Change a topic's configs, or add partitions, while it is in use.",
        discussion: """
            Either all configs are changed or none. Producers and consumer groups notice new partitions by \
            themselves. Records with a key may go to another partition from then on, so that the order of a \
            key's records holds only before and after the change.
            """)

    @Argument(help: "The topic's name.")
    var topic: String

    // The second names are those of `millrace config alter`.
    @Option(
        name: [.long, .customLong("set")], parsing: .singleValue,
        help: ArgumentHelp(
            "A new value, such as min.insync.replicas=2; repeatable.", valueName: "key=value"))
    var config: [String] = []

    @Option(
        name: [.long, .customLong("delete")], parsing: .singleValue,
        help: ArgumentHelp("Back to the default; repeatable.", valueName: "key"))
    var deleteConfig: [String] = []

    @Option(help: "How many partitions the topic is to have; never fewer than it has.")
    var partitions: Int32?

    @OptionGroup var trial: DryRunOptions
    @OptionGroup var safety: ConfigForceOptions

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
                    "Change --partitions and configs one after the other, with two commands."
                )
            }
        } else if changes.isEmpty {
            throw ValidationError(
                "Say what to change: --config, --delete-config or --partitions.")
        }
    }

    private var changes: [ConfigAlteration] {
        get throws(ValidationError) {
            var changes: [ConfigAlteration] = []
            for text in config { changes.append(try .parse(text, option: "--config") { .set($0) }) }
            for text in deleteConfig {
                changes.append(try .parseKey(text, option: "--delete-config"))
            }
            try ConfigAlteration.check(changes)
            return changes
        }
    }

    func run() async throws {
        if let partitions { return try await grow(to: partitions) }
        try await alterConfigs(
            of: .topic(topic), try changes, dryRun: trial.dryRun, force: safety.force,
            client: client,
            output: output.output)
    }

    private func grow(to count: Int32) async throws {
        let (name, isTrial) = (topic, trial.dryRun)
        let created = try await client.withClient { client in
            let admin = Admin(client: client)
            let created = try await admin.createPartitions(
                of: name, upTo: count, validateOnly: isTrial)
            if !isTrial { _ = try await admin.waitUntilLed(name, partitions: Int(count)) }
            return created
        }
        let text =
            isTrial
            ? "Topic \(name) would have \(count) partitions, \(created) of them new"
            : "Topic \(name) has \(count) partitions, \(created) of them new"
        printResult(
            output.output,
            json: .object([
                ("name", .string(name)), ("partitions", JSONValue(count)),
                ("created", JSONValue(created)), ("dryRun", .bool(isTrial)),
            ]), text: [text])
    }
}
