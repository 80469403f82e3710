import ArgumentParser
import Millrace

/// `millrace cluster cordon`: a broker gets no new replicas, and keeps those that it has.
struct ClusterCordonCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cordon",
        abstract: "Give a broker no new replicas; it keeps those that it has, and serves them.",
        discussion: """
            This sets the broker's config cordoned.log.dirs to *. To take away what it has, see `millrace \
            partition reassign --drain`.
            """)

    @Argument(help: "The broker's node id.")
    var id: Int32

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { try await Admin(client: $0).setCordoned(true, broker: id) }
        printResult(
            output.output, json: .object([("id", JSONValue(id)), ("cordoned", .bool(true))]),
            text: ["Broker \(id) gets no new replicas"])
    }
}

/// `millrace cluster uncordon`: a broker may get new replicas again.
struct ClusterUncordonCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "uncordon", abstract: "Let a broker get new replicas again.")

    @Argument(help: "The broker's node id.")
    var id: Int32

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await client.withClient { try await Admin(client: $0).setCordoned(false, broker: id) }
        printResult(
            output.output, json: .object([("id", JSONValue(id)), ("cordoned", .bool(false))]),
            text: ["Broker \(id) may get new replicas"])
    }
}

extension Admin {
    func setCordoned(_ isCordoned: Bool, broker: Int32) async throws(MillraceError) {
        try await alterConfigs(
            of: .broker(broker),
            [ConfigAlteration("cordoned.log.dirs", isCordoned ? .set("*") : .delete)])
    }
}
