import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Millrace

/// `millrace metadata dump`: prints the records of the metadata log.
struct MetadataDumpCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dump",
        abstract: "Print the decoded records of the metadata log, one per line.",
        discussion: """
            The columns are offset, leader epoch, timestamp, type and value. By default, the command prints the \
            committed log of the active controller. It can also read segments (.log), snapshots (.checkpoint) or their \
            directory offline; these files may contain uncommitted records.
            """)

    @Argument(
        help: "Segments, snapshots or their directory, to read instead of the live log.",
        completion: .file(extensions: ["log", "checkpoint"]))
    var files: [String] = []

    @Option(
        help: ArgumentHelp(
            "Start at this offset. Defaults to the log start offset.", valueName: "offset"))
    var fromOffset: Int64?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if let fromOffset, fromOffset < 0 {
            throw ValidationError("--from-offset must be at least 0.")
        }
        guard files.isEmpty || client.bootstrap == nil else {
            throw ValidationError("Files are read offline and can't be used with --bootstrap.")
        }
    }

    func run() async throws {
        signal(SIGPIPE, SIG_IGN)
        if files.isEmpty {
            try await client.withClient { try await dump(Admin(client: $0)) }
        } else {
            try dumpFiles()
        }
    }

    private func dumpFiles() throws {
        let (found, others) = try MetadataFiles.logFiles(in: files)
        // If no file is readable, try the others anyway: the resulting error lists the supported file types.
        let readable = found.isEmpty ? others : found
        guard !readable.isEmpty else {
            throw CommandFailure(
                "\(files.joined(separator: ", ")) contains no metadata log segment or snapshot; "
                    + "look in a controller's __cluster_metadata-0 directory")
        }
        if !found.isEmpty, !others.isEmpty {
            printError(
                "millrace: skipping files that contain no records: \(others.joined(separator: ", "))"
            )
        }
        var printer = RecordPrinter(output.output)
        for file in readable where !printer.isPipeClosed {
            printer.file = readable.count > 1 ? file : nil
            do {
                try MetadataFiles.read(file, from: fromOffset ?? 0) { record in
                    try printer.print(record)
                    return !printer.isPipeClosed
                }
            } catch {
                // The records before the corruption are valid, and may be all that remains.
                try printer.flush()
                throw error
            }
        }
        try printer.flush()
    }

    /// Prints the log up to the high watermark at the start of the command.
    private func dump(_ admin: Admin) async throws {
        var printer = RecordPrinter(output.output)
        var next = fromOffset
        var end: Int64?
        while true {
            let page = try await admin.dumpMetadata(from: next)
            let limit = end ?? page.highWatermark
            end = limit
            for record in page.records where record.offset < limit {
                try printer.print(
                    DumpedRecord(
                        offset: record.offset, epoch: record.epoch, timestamp: record.timestamp,
                        type: record.type, value: record.value))
            }
            try printer.flush()
            // Stop if the response does not advance the offset, to avoid an endless loop.
            guard page.nextOffset < limit, page.nextOffset > next ?? -1, !printer.isPipeClosed
            else {
                return
            }
            next = page.nextOffset
        }
    }
}

/// A decoded record of a metadata log or snapshot.
struct DumpedRecord {
    var offset: Int64
    var epoch: Int32
    /// Milliseconds since the Unix epoch.
    var timestamp: Int64
    var type: String
    /// JSON.
    var value: String
}

/// Prints one record per line.
struct RecordPrinter {
    private let format: OutputFormat
    /// The file name to prefix each line with when several files are dumped.
    var file: String?
    private var sink = BufferedOutput(1)

    init(_ format: OutputFormat) {
        self.format = format
    }

    var isPipeClosed: Bool { sink.isPipeClosed }

    mutating func print(_ record: DumpedRecord) throws(CommandFailure) {
        switch format {
        case .text:
            let prefix = file.map { "\($0): " } ?? ""
            try sink.write(
                "\(prefix)\(record.offset)  \(record.epoch)  "
                    + "\(TimeFormat.timestamp(record.timestamp))  \(record.type)  "
                    + "\(record.value)\n")
        case .json:
            let start: [(name: String, value: JSONValue)] =
                file.map { [("file", .string($0))] } ?? []
            let object = JSONValue.object(
                start + [
                    ("offset", JSONValue(record.offset)), ("epoch", JSONValue(record.epoch)),
                    ("timestamp", JSONValue(record.timestamp)), ("type", .string(record.type)),
                    ("value", .raw(record.value)),
                ])
            try sink.write(object.text() + "\n")
        }
    }

    mutating func flush() throws(CommandFailure) { try sink.flush() }
}
