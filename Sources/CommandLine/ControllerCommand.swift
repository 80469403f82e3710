import ArgumentParser
import CommandSupport
import Configuration
import Node

/// `millrace controller`: runs a controller.
struct ControllerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "controller",
        abstract: "Run a controller.",
        discussion:
            "Controllers form the Raft quorum that stores the cluster metadata. SIGTERM shuts one down gracefully."
    )

    @OptionGroup var node: NodeOptions

    @Option(help: .hidden)
    var parentPipe: Int32?

    func run() async throws {
        let process = NodeProcess(
            configuration: try node.load(role: .controller), options: node, parentPipe: parentPipe)
        try await process.run {
            ControllerNode(configuration: $0, metrics: $1, logLevels: $2, logger: $3)
        }
    }
}

extension ControllerNode: Node {}
