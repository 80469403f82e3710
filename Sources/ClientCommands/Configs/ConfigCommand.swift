import ArgumentParser
import CommandSupport
import Configuration
import Essentials

/// `millrace config`: lists configuration keys and manages dynamic configs.
package struct ConfigCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "List configuration keys, import Kafka's, and manage dynamic configs.",
        subcommands: [
            ConfigKeysCommand.self, ConfigDescribeCommand.self, ConfigAlterCommand.self,
            ConfigImportCommand.self,
        ], defaultSubcommand: ConfigKeysCommand.self)
}

/// `millrace config keys`, the default subcommand: lists all keys, or a node's effective configuration.
struct ConfigKeysCommand: AsyncParsableCommand {

    static let configuration = CommandConfiguration(
        commandName: "keys",
        abstract: "List all configuration keys, or validate a node's configuration.",
        discussion:
            "With --config or --set, prints the node's effective configuration and the source of each value."
    )

    @OptionGroup var node: NodeOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        if node.config == nil, node.overrides.isEmpty {
            listKeys()
        } else {
            listSettings(of: try node.load())
        }
    }

    private func listKeys() {
        let keys = NodeConfiguration.keys
        let json = keys.map { key in
            JSONValue.object([
                ("name", .string(key.name)), ("type", .string(key.formatDescription)),
                ("default", .string(key.defaultText)),
                ("environment", .string(key.environmentVariable)),
                ("documentation", .string(key.documentation)),
            ])
        }
        let lines = keys.map { key in
            """
            \(key.name)
                \(key.documentation)
                Value: \(key.formatDescription). Default: \(key.defaultText.isEmpty ? "none" : key.defaultText).
                Environment: \(key.environmentVariable)

            """
        }
        printResult(output.output, json: .object([("keys", .array(json))]), text: lines)
    }

    private func listSettings(of configuration: NodeConfiguration) {
        for notice in configuration.notices { printError(notice) }
        let settings =
            configuration.settings.map { (name: $0.key.name, value: $0.value, origin: $0.origin) }
            + configuration.listenerSettings
        let json = settings.map { name, value, origin in
            JSONValue.object([
                ("name", .string(name)), ("value", .string(value)),
                ("origin", .string("\(origin)")),
            ])
        }
        printResult(
            output.output, json: .object([("settings", .array(json))]),
            text: settings.map { name, value, origin in
                "\(name)=\(value)  (\(origin))"
            })
    }

}
