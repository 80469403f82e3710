import ArgumentParser
import Configuration
import Essentials

/// `millrace config`: a node's keys and settings, and the configs that change while a cluster runs.
struct ConfigCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "List a node's keys; show and change the configs of a running cluster.",
        subcommands: [
            ConfigKeysCommand.self, ConfigDescribeCommand.self, ConfigAlterCommand.self,
        ], defaultSubcommand: ConfigKeysCommand.self)
}

/// `millrace config keys`, or just `millrace config`: every key of a node, or the settings one node
/// would start with.
struct ConfigKeysCommand: AsyncParsableCommand {

    static let configuration = CommandConfiguration(
        commandName: "keys",
        abstract: "List every configuration key, or with --config or --set check a node's settings."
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
                ("name", .string(key.name)), ("form", .string(key.form)),
                ("default", .string(key.defaultText)),
                ("environment", .string(key.environmentVariable)),
                ("documentation", .string(key.documentation)),
            ])
        }
        let lines = keys.map { key in
            """
            \(key.name)
                \(key.documentation)
                Value: \(key.form). Default: \(key.defaultText.isEmpty ? "none" : key.defaultText).
                Environment: \(key.environmentVariable)

            """
        }
        printResult(output.output, json: .object([("keys", .array(json))]), text: lines)
    }

    private func listSettings(of configuration: NodeConfiguration) {
        let json = configuration.settings.map { key, value, origin in
            JSONValue.object([
                ("name", .string(key.name)), ("value", .string(value)),
                ("origin", .string("\(origin)")),
            ])
        }
        printResult(
            output.output, json: .object([("settings", .array(json))]),
            text: configuration.settings.map { key, value, origin in
                "\(key.name)=\(value)  (\(origin))"
            })
    }

}
