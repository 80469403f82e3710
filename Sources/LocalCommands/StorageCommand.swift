import ArgumentParser
import CommandSupport
import Configuration
import Essentials
import Storage

/// `millrace storage`: formats, inspects and repairs a node's directories.
package struct StorageCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "storage", abstract: "Format, inspect and repair a node's log directories.",
        subcommands: [
            StorageFormatCommand.self, StorageInfoCommand.self, StorageRestoreCommand.self,
            StorageAcceptQuorumCommand.self, StorageRandomIDCommand.self,
            StorageCreateSecretCommand.self,
        ])
}

/// `millrace storage info`: shows the cluster and node that each directory belongs to.
struct StorageInfoCommand: AsyncParsableCommand {

    static let configuration = CommandConfiguration(
        commandName: "info",
        abstract: "Show the cluster ID, node ID and directory ID of each log directory.")

    @OptionGroup var node: NodeOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        let configuration = try node.load()
        let found = try configuration.allDirectories.map {
            (directory: $0, properties: try MetaProperties.read(from: $0))
        }
        let lines = found.map { directory, properties in
            let line = properties.map {
                "cluster \($0.clusterID), node \($0.nodeID), directory \($0.directoryID)"
            }
            let problem =
                MetaProperties.logs(in: directory).isEmpty
                ? "not formatted" : "has logs, but no \(MetaProperties.fileName)"
            return "\(directory): \(line ?? problem)"
        }
        let json = found.map { directory, properties in
            JSONValue.object([
                ("path", .string(directory)), ("formatted", .bool(properties != nil)),
                ("clusterId", JSONValue(properties?.clusterID)),
                ("nodeId", JSONValue(properties?.nodeID.rawValue)),
                ("directoryId", JSONValue(properties?.directoryID.description)),
            ])
        }
        printResult(output.output, json: .object([("directories", .array(json))]), text: lines)
        guard found.allSatisfy({ $0.properties != nil }) else { throw ExitCode.failure }
    }
}
