import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Millrace
import NIOCore

/// `millrace search`: finds records with filters that the brokers evaluate.
package struct SearchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "search", abstract: "Search a topic by key, header, text, JSON path or time.",
        discussion: """
            The brokers scan all partitions in parallel and return only the records that match every filter. Results \
            are ordered within a partition, and interleaved across partitions. Exits with status 1 if nothing matches.

              millrace search orders --key customer-42
              millrace search orders --json 'items[*].sku=A-17' --from-time -2h
              millrace search logs --text timeout --header level=error --format value

            See `millrace consume --help` for the output formats.
            """)

    @Argument(help: "The topic to search.")
    var topic: String

    @Option(parsing: .unconditional, help: "Match records with exactly this key.")
    var key: String?

    @Option(help: ArgumentHelp("Match records with this header.", valueName: "name[=value]"))
    var header: HeaderFilter?

    @Option(
        parsing: .unconditional,
        help: "Match records whose key or value contains this text (case-sensitive)."
    )
    var text: String?

    @Option(
        help: ArgumentHelp(
            "Match JSON values in which this path, such as customer.id or items[0].sku, exists or equals the"
                + " given string or number.", valueName: "path[=value]"))
    var json: String?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Match records at or after this time: \(TimeArgument.help).", valueName: "time"))
    var fromTime: TimeArgument?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("Match records before this time.", valueName: "time"))
    var toTime: TimeArgument?

    @Option(help: ArgumentHelp("Match records at or after this offset.", valueName: "offset"))
    var fromOffset: Int64?

    @Option(help: ArgumentHelp("Match records before this offset.", valueName: "offset"))
    var toOffset: Int64?

    @Option(
        name: .long, parsing: .singleValue, help: "Search only this partition (repeatable).")
    var partition: [Int32] = []

    @Flag(help: "Include records of aborted and open transactions.")
    var readUncommitted = false

    @Option(help: "Exit after this many matches.")
    var maxHits: Int?

    @Option(
        help: ArgumentHelp(
            "Output format: value, key-value, json or a template.",
            valueName: "format"),
        transform: { try RecordFormat($0) })
    var format = RecordFormat.json

    @OptionGroup var client: ClientOptions

    /// The maximum number of partitions that are searched concurrently.
    private static let maxConcurrentRequests = 64

    func validate() throws {
        if let maxHits, maxHits < 1 { throw ValidationError("--max-hits must be at least 1.") }
        if fromOffset ?? 0 < 0 || toOffset ?? 0 < 0 {
            throw ValidationError("--from-offset and --to-offset must not be negative.")
        }
        if text == "" || json == "" {
            throw ValidationError("--text and --json must not be empty.")
        }
    }

    private var query: RecordQuery {
        var query = RecordQuery()
        query.key = key.map { ByteBuffer(string: $0) }
        query.header = header.map { header in
            RecordHeader(name: header.name, value: header.value.map { ByteBuffer(bytes: $0) })
        }
        query.text = text
        // A quoted name in brackets may contain an equals sign.
        if let parts = json?.wholeMatch(of: /(?s)((?:\["[^"]*"\]|\['[^']*'\]|[^=])*+)(?:=(.*))?/) {
            query.jsonPath = String(parts.1)
            query.jsonValue = parts.2.map(String.init)
        }
        (query.fromTime, query.toTime) = (fromTime?.milliseconds, toTime?.milliseconds)
        (query.fromOffset, query.toOffset) = (fromOffset, toOffset)
        if readUncommitted { query.isolation = .readUncommitted }
        query.maxHits = Int32(min(maxHits ?? 1_000, 1_000))
        query.maxHitBytes = .max
        return query
    }

    func run() async throws {
        let start = SystemClock.now
        let (hits, bytes) = try await client.withClient { client in
            let admin = Admin(client: client)
            let selection = TopicSelection(
                topic: topic, partitions: partition.isEmpty ? nil : Set(partition).sorted())
            return try await search(
                try await selection.resolve(by: admin).map(\.partition), by: admin)
        }
        let seconds = Double((SystemClock.now - start).milliseconds) / 1_000
        printError(
            "\(counted(hits, "hit")), scanned \(byteText(bytes)) in \(rounded(seconds, 2)) s")
        if hits == 0 { throw ExitCode(1) }
    }

    /// Writes the hits as they arrive, and returns their number and the bytes scanned.
    private func search(_ partitions: [Int32], by admin: Admin) async throws -> (Int, Int64) {
        let (topic, query) = (topic, query)
        let writer = RecordWriter(format: format, keySeparator: "\t")
        return try await withThrowingTaskGroup(of: (Int32, SearchPage).self) { group in
            func startRequest(_ partition: Int32, _ query: RecordQuery) {
                group.addTask {
                    (partition, try await admin.search(query, topic: topic, partition: partition))
                }
            }
            var sink = BufferedOutput(STDOUT_FILENO)
            var waiting = partitions.dropFirst(Self.maxConcurrentRequests)
            var (hits, bytes) = (0, Int64(0))
            for partition in partitions.prefix(Self.maxConcurrentRequests) {
                startRequest(partition, query)
            }
            while let (partition, page) = try await group.next() {
                bytes &+= page.scannedBytes
                for hit in page.hits.prefix((maxHits ?? .max) - hits) {
                    try writer.write(hit.record, to: &sink)
                    hits += 1
                    if hit.isTruncated {
                        printError(
                            "millrace: the record at offset \(hit.record.offset) of \(topic)-\(partition) is"
                                + " truncated; use `millrace consume` to read it in full")
                    }
                }
                try sink.flush()
                if hits == maxHits || sink.isPipeClosed { break }
                if let rest = page.nextQuery {
                    startRequest(partition, rest)
                } else if let next = waiting.popFirst() {
                    startRequest(next, query)
                }
            }
            group.cancelAll()
            return (hits, bytes)
        }
    }
}
