import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace cluster cordon`: excludes a broker from new replica assignments.
struct ClusterCordonCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cordon",
        abstract: "Stop assigning new replicas to a broker.",
        discussion: """
            The broker keeps serving its existing replicas. This command sets the broker config cordoned.log.dirs \
            to *. To move the existing replicas away, use `millrace partition reassign --drain`.
            """)

    @Argument(help: "The broker's node ID.")
    var id: Int32

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { try await Admin(client: $0).setCordoned(true, broker: id) }
        printResult(
            output.output, json: .object([("id", JSONValue(id)), ("cordoned", .bool(true))]),
            text: ["Cordoned broker \(id); no new replicas will be assigned to it"])
    }
}

/// `millrace cluster uncordon`: makes a broker eligible for new replicas again.
struct ClusterUncordonCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "uncordon", abstract: "Resume assigning new replicas to a broker.")

    @Argument(help: "The broker's node ID.")
    var id: Int32

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { try await Admin(client: $0).setCordoned(false, broker: id) }
        printResult(
            output.output, json: .object([("id", JSONValue(id)), ("cordoned", .bool(false))]),
            text: ["Uncordoned broker \(id)"])
    }
}

extension Admin {
    func setCordoned(_ isCordoned: Bool, broker: Int32) async throws(MillraceError) {
        try await alterConfigs(
            of: .broker(broker),
            [ConfigAlteration("cordoned.log.dirs", isCordoned ? .set("*") : .delete)])
    }
}
