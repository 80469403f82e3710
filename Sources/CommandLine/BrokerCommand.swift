import ArgumentParser
import CommandSupport
import Configuration
import Node

/// `millrace broker`: runs a broker.
struct BrokerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "broker",
        abstract: "Run a broker.",
        discussion:
            "A broker stores partitions and serves clients. SIGTERM shuts it down gracefully.")

    @OptionGroup var node: NodeOptions

    /// A file descriptor that reaches end-of-file when the parent `millrace dev` exits.
    @Option(help: .hidden)
    var parentPipe: Int32?

    func run() async throws {
        let process = NodeProcess(
            configuration: try node.load(role: .broker), options: node, parentPipe: parentPipe)
        try await process.run {
            BrokerNode(configuration: $0, metrics: $1, logLevels: $2, logger: $3)
        }
    }
}

extension BrokerNode: Node {}
