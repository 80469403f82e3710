import ArgumentParser
import CommandSupport
import Essentials
import Millrace

struct TopicDeleteRecordsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete-records",
        abstract: "Delete a partition's records before an offset, on all replicas.")

    @Argument(help: "The topic name.")
    var topic: String

    @Option(help: "The partition number.")
    var partition: Int32

    @Option(
        parsing: .unconditional,
        help: "The new log start offset. Use -1 to delete up to the high watermark.")
    var beforeOffset: Int64

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard partition >= 0 else { throw ValidationError("--partition must be at least 0.") }
        guard beforeOffset >= -1 else {
            throw ValidationError("--before-offset must be an offset, or -1 for all records.")
        }
    }

    func run() async throws {
        let start = try await client.withClient {
            try await Admin(client: $0).deleteRecords(
                of: topic, partition: partition, before: beforeOffset < 0 ? nil : beforeOffset)
        }
        printResult(
            output.output,
            json: .object([
                ("topic", .string(topic)), ("partition", JSONValue(partition)),
                ("logStartOffset", JSONValue(start)),
            ]),
            text: ["Partition \(topic)-\(partition) now starts at offset \(start)"])
    }
}
