import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace metadata`: inspects the cluster metadata and the metadata log.
package struct MetadataCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "metadata", abstract: "Inspect the cluster metadata and the metadata log.",
        subcommands: [MetadataShowCommand.self, MetadataDumpCommand.self])
}

/// `millrace metadata show`: prints the metadata at a path.
struct MetadataShowCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "show",
        abstract: "Browse the cluster metadata as a tree of paths.",
        discussion: """
            A directory path, such as /topics, lists its children. A leaf path, such as /topics/NAME/partitions/0, \
            prints its value. The metadata comes from the active controller or, with --snapshot, from a local file.
            """)

    @Argument(help: "The path to show.")
    var path = "/"

    @Option(
        help: ArgumentHelp(
            "Read this snapshot file instead of the cluster.", valueName: "file.checkpoint"),
        completion: .file(extensions: ["checkpoint"]))
    var snapshot: String?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard path.hasPrefix("/") else {
            throw ValidationError("The path must start with a slash: /\(path)")
        }
        guard snapshot == nil || client.bootstrap == nil else {
            throw ValidationError("--snapshot can't be used with --bootstrap.")
        }
    }

    func run() async throws {
        if let snapshot {
            let (content, end) = try MetadataFiles.content(at: path, inSnapshot: snapshot)
            return printMetadata(content, at: path, offset: end, output.output)
        }
        let entry = try await client.withClient {
            try await Admin(client: $0).showMetadata(at: path)
        }
        printMetadata(entry.content, at: entry.path, offset: entry.offset, output.output)
    }
}

/// Prints a directory's children, one per line, or a leaf's value.
func printMetadata(
    _ content: MetadataEntry.Content, at path: String, offset: Int64, _ output: OutputFormat
) {
    let (field, lines): ((String, JSONValue), [String]) =
        switch content {
        case .directory(let names):
            (("entries", .array(names.map { .string($0) })), names)
        case .value(let json):
            (("value", .raw(json)), [JSONValue.raw(json).text(isIndented: true)])
        }
    switch output {
    case .text: if !lines.isEmpty { print(lines.joined(separator: "\n")) }
    case .json:
        let object = JSONValue.object([
            ("path", .string(path)), ("offset", JSONValue(offset)), field,
        ])
        print(object.text(isIndented: true))
    }
}
