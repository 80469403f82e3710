import ArgumentParser
import CommandSupport
import Configuration
import Essentials

/// `millrace config import`: translates the configuration of a Kafka node.
struct ConfigImportCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Translate Kafka's server.properties or KAFKA_* variables.",
        discussion: """
            Writes a configuration file to standard output, and reports each key on standard error \
            as same, translated, not needed or not supported. An unsupported setting that may protect \
            something stays in the file, so that no node starts without it. The exit status is 1 if \
            the file needs editing.
            """)

    @Argument(
        help:
            "A properties file, a file of KAFKA_* variables, or - for standard input. Defaults to the environment.",
        completion: .file())
    var file: String?

    @Flag(
        name: [.long, .customLong("env")],
        help: "Apply the environment's KAFKA_* and MILLRACE_* variables on top of the file.")
    var environment = false

    @Option(
        help: ArgumentHelp(
            "The role to translate, if process.roles has both. Defaults to the broker.",
            valueName: "broker|controller"),
        transform: { (text: String) throws -> NodeConfiguration.Role in
            guard let role = NodeConfiguration.Role(rawValue: text) else {
                throw ValidationError("Use broker or controller.")
            }
            return role
        })
    var role: NodeConfiguration.Role?

    @Option(
        name: .customLong("set"), parsing: .singleValue,
        help: ArgumentHelp("Add or replace a setting (repeatable).", valueName: "key=value"))
    var overrides: [String] = []

    @OptionGroup var output: OutputOptions

    func run() throws {
        let result = try KafkaImport(
            properties: try file.map(read), path: file ?? "",
            environment: file == nil || environment ? processEnvironment() : [:],
            overrides: overrides, role: role)
        guard !result.items.isEmpty else {
            throw ValidationError(
                "There are no settings to import; name a file, or set KAFKA_* variables.")
        }
        printResult(output.output, json: json(of: result), text: result.lines)
        if output.output == .text { printError(report(of: result).joined(separator: "\n")) }
        if !result.problems.isEmpty { throw ExitCode.failure }
    }

    private func read(_ path: String) throws -> String {
        do {
            return try PropertiesFile.read(path == "-" ? "/dev/stdin" : path)
        } catch {
            guard case .unreadableFile(_, let reason) = error else { throw error }
            throw CommandFailure("can't read \(path): \(reason); name Kafka's server.properties")
        }
    }

    private func report(of result: KafkaImport) -> [String] {
        var table = Table("KEY", "RESULT", "DETAILS")
        for (source, translation) in result.items {
            let settings =
                translation.status == .same
                ? [] : translation.settings.sorted(by: <).map { "\($0)=\($1)" }
            let details = (settings + [translation.note]).filter { !$0.isEmpty }
            table.add(source.key, translation.status.rawValue, details.joined(separator: "; "))
        }
        var lines = table.lines + ["", "Next steps:"]
        lines += result.steps.map { "  " + $0 }
        if !result.problems.isEmpty {
            lines += ["", "A node will not start with the result until you resolve:"]
            lines += result.problems.map { "  \($0)" }
        }
        return lines
    }

    private func json(of result: KafkaImport) -> JSONValue {
        let keys = result.items.map { source, translation in
            let settings = translation.settings.sorted(by: <).map {
                (name: $0, value: JSONValue.string($1))
            }
            return JSONValue.object([
                ("name", .string(source.key)), ("origin", .string("\(source.origin)")),
                ("result", .string(translation.status.rawValue)), ("settings", .object(settings)),
                ("note", .string(translation.note)),
            ])
        }
        return .object([
            ("keys", .array(keys)),
            ("properties", .string(result.lines.joined(separator: "\n") + "\n")),
            ("steps", .array(result.steps.map(JSONValue.string))),
            ("problems", .array(result.problems.map { .string("\($0)") })),
        ])
    }
}
