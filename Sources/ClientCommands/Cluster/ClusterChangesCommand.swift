import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace cluster changes`: lists recent cluster events from the metadata log.
struct ClusterChangesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "changes",
        abstract: "Show recent changes to leaders, brokers, disks, topics, configs and ACLs.",
        discussion: """
            Changes are listed newest first, as far back as the active controller retains the metadata log. Use \
            `millrace metadata dump` to see the raw records.
            """)

    @Option(help: "Maximum number of changes to show.")
    var count = 30

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if count < 1 { throw ValidationError("--count must be at least 1.") }
    }

    func run() async throws {
        let changes = try await client.withClient {
            try await Admin(client: $0).describeChanges(count: count)
        }
        var table = Table("TIME", "KIND", "CHANGE")
        for change in changes {
            table.add(TimeFormat.timestamp(change.timestamp), change.kind, change.message)
        }
        printResult(
            output.output,
            json: .array(
                changes.map { change in
                    .object([
                        ("offset", JSONValue(change.offset)),
                        ("timestamp", JSONValue(change.timestamp)), ("kind", .string(change.kind)),
                        ("message", .string(change.message)), ("topic", JSONValue(change.topic)),
                        ("node", JSONValue(change.node)), ("isProblem", .bool(change.isProblem)),
                    ])
                }), text: table.lines)
    }
}
