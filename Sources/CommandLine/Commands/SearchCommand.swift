import ArgumentParser
import Essentials
import Glibc
import Millrace
import NIOCore

/// `millrace search TOPIC`: the brokers look through their records, and send only those that match.
struct SearchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "search", abstract: "Find records by key, header, text, JSON path or time.",
        discussion: """
            The brokers look through all partitions at once, and send only what meets every condition. Hits of \
            one partition come oldest first; partitions are mixed. The exit code is 1 if nothing is found.

              millrace search orders --key customer-42
              millrace search orders --json 'items[*].sku=A-17' --from-time -2h
              millrace search logs --text timeout --header level=error --format value

            The formats are those of `millrace consume`.
            """)

    @Argument(help: "The topic to look through.")
    var topic: String

    @Option(parsing: .unconditional, help: "Records with this whole key.")
    var key: String?

    @Option(help: ArgumentHelp("Records with this header.", valueName: "name[=value]"))
    var header: HeaderFilter?

    @Option(
        parsing: .unconditional,
        help: "Records with this text somewhere in their key or value; upper and lower case differ."
    )
    var text: String?

    @Option(
        help: ArgumentHelp(
            "Records whose value is JSON with something, or with this string or number, at a path such as"
                + " customer.id or items[0].sku.", valueName: "path[=value]"))
    var json: String?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("Records since \(TimePoint.help).", valueName: "time"))
    var fromTime: TimePoint?

    @Option(
        parsing: .unconditional, help: ArgumentHelp("Records before this time.", valueName: "time"))
    var toTime: TimePoint?

    @Option(help: ArgumentHelp("Records at this offset or after it.", valueName: "offset"))
    var fromOffset: Int64?

    @Option(help: ArgumentHelp("Records before this offset.", valueName: "offset"))
    var toOffset: Int64?

    @Option(
        name: .long, parsing: .singleValue, help: "Look through this partition only; repeatable.")
    var partition: [Int32] = []

    @Flag(help: "Find the records of aborted and open transactions, too.")
    var readUncommitted = false

    @Option(help: "End after this many hits.")
    var maxHits: Int?

    @Option(
        help: ArgumentHelp(
            "What to write of each record: value, key-value, json or a template.",
            valueName: "format"),
        transform: { try RecordFormat($0) })
    var format = RecordFormat.json

    @OptionGroup var client: ClientOptions

    /// So many partitions are searched at the same time.
    private static let maxCalls = 64

    func validate() throws {
        if let maxHits, maxHits < 1 { throw ValidationError("--max-hits must be at least 1.") }
        if fromOffset ?? 0 < 0 || toOffset ?? 0 < 0 {
            throw ValidationError("--from-offset and --to-offset must be 0 or more.")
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
        // A name between brackets and quotes may have an equals sign.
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
                try await selection.names(by: admin).map(\.partition), by: admin)
        }
        let seconds = Double((SystemClock.now - start).milliseconds) / 1_000
        printError("\(counted(hits, "hit")) in \(byteText(bytes)), after \(rounded(seconds, 2)) s")
        if hits == 0 { throw ExitCode(1) }
    }

    /// Writes the hits as they come; returns how many there were, and in how many bytes.
    private func search(_ partitions: [Int32], by admin: Admin) async throws -> (Int, Int64) {
        let (topic, query) = (topic, query)
        let writer = RecordWriter(format: format, keySeparator: "\t")
        return try await withThrowingTaskGroup(of: (Int32, SearchPage).self) { group in
            func ask(_ partition: Int32, _ query: RecordQuery) {
                group.addTask {
                    (partition, try await admin.search(query, topic: topic, partition: partition))
                }
            }
            var sink = ByteSink(STDOUT_FILENO)
            var waiting = partitions.dropFirst(Self.maxCalls)
            var (hits, bytes) = (0, Int64(0))
            for partition in partitions.prefix(Self.maxCalls) { ask(partition, query) }
            while let (partition, page) = try await group.next() {
                bytes &+= page.scannedBytes
                for hit in page.hits.prefix((maxHits ?? .max) - hits) {
                    try writer.write(hit.record, to: &sink)
                    hits += 1
                    if hit.isTruncated {
                        printError(
                            "millrace: the record at offset \(hit.record.offset) of \(topic)-\(partition) is cut"
                                + " short; `millrace consume` gives all of it")
                    }
                }
                try sink.flush()
                if hits == maxHits || sink.isBroken { break }
                if let rest = page.rest {
                    ask(partition, rest)
                } else if let next = waiting.popFirst() {
                    ask(next, query)
                }
            }
            group.cancelAll()
            return (hits, bytes)
        }
    }
}
