import ArgumentParser
import BenchCommands
import ClientCommands
import CommandSupport
import Essentials
import Glibc
import LocalCommands
import Metadata
import Millrace

/// The root command of the `millrace` executable, which runs all nodes and tools.
struct RootCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "millrace",
        abstract: "A Kafka-compatible distributed commit log.",
        version: "millrace \(Release.version), for millrace.metadata.version "
            + "\(MetadataFeatures.supported.lowerBound) to \(MetadataFeatures.supported.upperBound)",
        groupedSubcommands: [
            CommandGroup(
                name: "Server",
                subcommands: [
                    DevCommand.self, ControllerCommand.self, BrokerCommand.self,
                    StorageCommand.self, ConfigCommand.self,
                ]),
            CommandGroup(
                name: "Client and admin",
                subcommands: [
                    TopicCommand.self, PartitionCommand.self, ProduceCommand.self,
                    ConsumeCommand.self, SearchCommand.self,
                    GroupCommand.self, TransactionCommand.self, QuorumCommand.self,
                    MetadataCommand.self,
                    ClusterCommand.self, LogCommand.self, BenchCommand.self,
                ]),
            CommandGroup(
                name: "Security",
                subcommands: [UserCommand.self, ACLCommand.self, QuotaCommand.self]),
        ])
}

/// Returns the closest valid command if an argument is a misspelled subcommand.
private func nearestCommand(
    to typed: ArraySlice<String>, below command: any ParsableCommand.Type
) -> String? {
    let own = command.configuration.commandName ?? ""
    guard let word = typed.first, !word.hasPrefix("-") else { return nil }
    var names: [String] = []
    for subcommand in command.configuration.subcommands {
        guard let name = subcommand.configuration.commandName else { continue }
        if name == word {
            return nearestCommand(to: typed.dropFirst(), below: subcommand).map { "\(own) \($0)" }
        }
        names.append(name)
    }
    return nearest(to: word, among: names).map { "\(own) \($0)" }
}

/// The entry point, which exits with 0 on success, 1 on failure and 2 on a usage error.
@main
enum Main {
    static func main() async {
        var isParsed = false
        do {
            var command = try RootCommand.parseAsRoot()
            isParsed = true
            if var asynchronous = command as? any AsyncParsableCommand {
                try await asynchronous.run()
            } else {
                try command.run()
            }
        } catch {
            exit(StandardOutput.finish(report(error, isParsed: isParsed)))
        }
        exit(StandardOutput.finish(0))
    }

    /// Prints an error or the requested help, and returns the exit status.
    ///
    /// - Parameter isParsed: Whether the command had started running, in which case its usage is not available here.
    private static func report(_ error: any Error, isParsed: Bool) -> Int32 {
        let code = RootCommand.exitCode(for: error)
        if code == .success {
            print(condensedHelp(RootCommand.fullMessage(for: error)))
            return 0
        }
        if code == .validationFailure, !isParsed {
            printError(condensedHelp(RootCommand.fullMessage(for: error)))
            let typed = CommandLine.arguments.dropFirst()
            if let suggestion = nearestCommand(to: typed, below: RootCommand.self) {
                printError("Did you mean '\(suggestion)'?")
            }
            return 2
        }
        let message = (error as? MillraceError)?.text ?? RootCommand.message(for: error)
        if !(error is ExitCode), !message.isEmpty { printError("millrace: \(message)") }
        return code == .validationFailure ? 2 : code.rawValue
    }
}
