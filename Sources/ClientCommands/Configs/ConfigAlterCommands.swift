import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace config describe`: shows the configs of a running cluster and their sources.
struct ConfigDescribeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "describe",
        abstract: "Show the configs of a topic, a broker or the cluster.")

    @Argument(help: "The config keys to show. Defaults to all.")
    var keys: [String] = []

    @OptionGroup var target: ConfigResourceOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let resource = target.resource
        let entries = try await client.withClient {
            try await Admin(client: $0).describeConfigs(of: resource, names: keys)
        }
        var table = Table("NAME", "VALUE", "SOURCE", "DEFAULT")
        for entry in entries {
            let other = entry.defaultValue == entry.value ? "" : entry.defaultValue
            table.add(entry.name, entry.value, entry.source.rawValue, other)
        }
        let json = entries.map { entry in
            JSONValue.object([
                ("name", .string(entry.name)), ("value", .string(entry.value)),
                ("source", .string(entry.source.rawValue)),
                ("default", .string(entry.defaultValue)),
                ("documentation", .string(entry.documentation)),
            ])
        }
        printResult(
            output.output, json: .object(resource.json + [("configs", .array(json))]),
            text: table.lines)
    }
}

/// `millrace config alter`: changes dynamic configs.
struct ConfigAlterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "alter",
        abstract: "Change dynamic configs of a topic, a broker or the cluster.",
        discussion: """
            The changes are applied atomically and take effect without a restart. They persist across restarts and \
            override the values in the nodes' configuration files.
            """)

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp("Set a config (repeatable).", valueName: "key=value"))
    var set: [String] = []

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp("Reset a config to its default (repeatable).", valueName: "key"))
    var delete: [String] = []

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp("Add an item to a list config (repeatable).", valueName: "key=item"))
    var append: [String] = []

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp("Remove an item from a list config (repeatable).", valueName: "key=item")
    )
    var subtract: [String] = []

    @OptionGroup var dryRunOptions: DryRunOptions
    @OptionGroup var forceOptions: ConfigForceOptions

    @OptionGroup var target: ConfigResourceOptions
    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard !(try changes).isEmpty else {
            throw ValidationError(
                "Specify at least one of --set, --delete, --append and --subtract.")
        }
    }

    private var changes: [ConfigAlteration] {
        get throws(ValidationError) {
            var changes: [ConfigAlteration] = []
            for text in set { changes.append(try .parse(text, option: "--set") { .set($0) }) }
            for text in delete { changes.append(try .parseKey(text, option: "--delete")) }
            for text in append {
                changes.append(try .parse(text, option: "--append") { .append($0) })
            }
            for text in subtract {
                changes.append(try .parse(text, option: "--subtract") { .subtract($0) })
            }
            try ConfigAlteration.rejectDuplicateKeys(changes)
            return changes
        }
    }

    func run() async throws {
        try await alterConfigs(
            of: target.resource, try changes, dryRun: dryRunOptions.dryRun,
            force: forceOptions.force,
            client: client,
            output: output.output)
    }
}
