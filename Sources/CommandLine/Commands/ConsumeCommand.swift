import ArgumentParser
import Glibc
import Millrace
import NIOCore

/// `millrace consume TOPIC`: records to standard output.
struct ConsumeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "consume", abstract: "Write the records of topics to standard output.",
        discussion: """
            Begins with the records that arrive from now on, unless told otherwise, and goes on until \
            Ctrl-C. Records of one partition come in order; partitions are mixed.

            With --group the partitions are shared out among all who read in that group, and the group \
            goes on where it was: what has been written to standard output is committed. Then \
            --from-beginning and --from-time say where to begin where nothing has been committed.

            With --share the group is a queue: all its workers take records of all partitions, and each \
            record is accepted once it has been written. --exit-at-end then ends when none has come for two seconds.

            The json format is an object a line: topic, partition, offset, timestamp, key, value, \
            headers. Keys and values that are not UTF-8 are given as {"base64": "…"}.

            A template has \(RecordTemplate.help). Records are separated only by what the template says: \
            --format '%t-%p %o: %s\\n'.
            """)

    @Argument(help: "The topics to read.")
    var topics: [String] = []

    @Option(
        help: ArgumentHelp(
            "Read all topics whose whole name matches this regular expression, too.",
            valueName: "regex"))
    var pattern: String?

    @Option(help: "Read as a member of this consumer group.")
    var group: String?

    @Flag(help: "Work in the share group that --group names, as on a queue.")
    var share = false

    @Flag(
        help:
            "Leave out the records of aborted transactions, and wait for open ones; share groups always do."
    )
    var readCommitted = false

    @Option(
        help: """
            Where this command runs, by the names that broker.rack uses: it reads from replicas there, as \
            far as the brokers' replica.selector allows.
            """)
    var rack: String?

    @Flag(help: "Begin with the oldest record.")
    var fromBeginning = false

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Begin with the first record since \(TimePoint.help).", valueName: "time"))
    var fromTime: TimePoint?

    @Option(help: "Begin at this offset, in every partition that is read.")
    var offset: Int64?

    @Option(name: .long, parsing: .singleValue, help: "Read this partition only; repeatable.")
    var partition: [Int32] = []

    @Option(help: "End after this many records.")
    var maxMessages: Int?

    @Flag(help: "End with the last record that was committed when the command began.")
    var exitAtEnd = false

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp(
            "Write only records with this header; repeatable.", valueName: "name[=value]"))
    var header: [HeaderFilter] = []

    @Option(
        help: ArgumentHelp(
            "What to write of each record: value, key-value, json or a template.",
            valueName: "format"),
        transform: { try RecordFormat($0) })
    var format = RecordFormat.value

    @Option(help: "What to write between key and value; a tab unless given.")
    var keySeparator: String?

    @OptionGroup var client: ClientOptions

    func validate() throws {
        guard !topics.isEmpty || pattern != nil else {
            throw ValidationError("Name a topic to read, or give a --pattern.")
        }
        guard [fromBeginning, fromTime != nil, offset != nil].count(where: { $0 }) <= 1 else {
            throw ValidationError("Give one of --from-beginning, --from-time and --offset.")
        }
        if group != nil, offset != nil || !partition.isEmpty {
            throw ValidationError(
                "A group shares out its partitions and goes on where it was: leave out --offset and"
                    + " --partition, or see `millrace group reset-offsets`.")
        }
        if share,
            group == nil || pattern != nil || fromTime != nil || rack != nil || !header.isEmpty
        {
            throw ValidationError(
                "--share needs --group, and takes none of --pattern, --from-time, --rack and --header."
            )
        }
        if !partition.isEmpty, topics.count != 1 || pattern != nil {
            throw ValidationError("--partition is for one topic.")
        }
        if let offset, offset < 0 { throw ValidationError("--offset must be 0 or more.") }
        if let maxMessages, maxMessages < 1 {
            throw ValidationError("--max-messages must be at least 1.")
        }
        if partition.contains(where: { $0 < 0 }) {
            throw ValidationError("--partition must be 0 or more.")
        }
        if let pattern, (try? Regex(pattern)) == nil {
            throw ValidationError("--pattern is not a regular expression: '\(pattern)'.")
        }
    }

    func run() async throws {
        Interruption.listen()
        try await client.withClient { client in
            if share, let group { return try await work(in: group, client) }
            let consumer = try await makeConsumer(client)
            Interruption.onRequest { Task { await consumer.close() } }
            do {
                try await write(consumer)
            } catch {
                await consumer.close()
                throw error
            }
            await consumer.close()
            if !consumer.isEndConfirmed {
                printError(
                    "millrace: no controller answers the brokers, so nobody could confirm that these are"
                        + " all committed records; the brokers agree that they are")
            }
        }
    }

    // MARK: What is read

    private func makeConsumer(_ client: MillraceClient) async throws -> Consumer {
        var configuration = ConsumerConfiguration()
        configuration.stopsAtEnd = exitAtEnd
        configuration.rack = rack
        if readCommitted { configuration.isolation = .readCommitted }
        configuration.onGap = { gap in
            printError(
                "millrace: \(gap.topic)-\(gap.partition) has no records from offset \(gap.start) to"
                    + " \(gap.end) any more")
        }
        guard let group else {
            // From the beginning means from what is left, even if retention is faster than the reader.
            configuration.reset = fromBeginning ? .earliest : .fail
            return try Consumer(
                client: client, partitions: try await assignments(by: Admin(client: client)),
                followsGrowth: partition.isEmpty && !exitAtEnd, configuration: configuration)
        }
        configuration.reset =
            fromTime.map { .ago($0.age) } ?? (fromBeginning ? .earliest : .latest)
        return try Consumer(
            client: client, group: group, topics: topics, topicPattern: pattern ?? "",
            configuration: configuration)
    }

    private func assignments(by admin: Admin) async throws -> [ConsumerAssignment] {
        var names = topics
        if let pattern {
            let regex = try Regex(pattern)
            let matching = try await admin.listTopics().map(\.name).filter { name in
                !name.hasPrefix("__") && !topics.contains(name) && name.wholeMatch(of: regex) != nil
            }
            names += matching
            guard !names.isEmpty else { throw CommandFailure("no topic matches '\(pattern)'") }
        }
        let start: StartPosition =
            offset.map { .offset($0) } ?? fromTime.map { .timestamp($0.milliseconds) }
            ?? (fromBeginning ? .earliest : .latest)
        var assignments: [ConsumerAssignment] = []
        for name in names {
            let selection = TopicSelection(
                topic: name, partitions: partition.isEmpty ? nil : partition)
            assignments += try await selection.names(by: admin).map {
                ConsumerAssignment(topic: name, partition: $0.partition, start: start)
            }
        }
        return assignments
    }

    // MARK: What is written

    private func work(in group: String, _ client: MillraceClient) async throws {
        let worker = Worker(
            client: client, group: group, topics: topics, startsAtEnd: !fromBeginning)
        let writer = RecordWriter(format: format, keySeparator: keySeparator ?? "\t")
        var sink = ByteSink(STDOUT_FILENO)
        var remaining = maxMessages ?? .max
        do {
            while remaining > 0, !Interruption.isRequested {
                let acquired = try await worker.acquire(
                    upTo: min(remaining, 100), within: .milliseconds(exitAtEnd ? 2_000 : 500))
                for next in acquired { try writer.write(next.record, to: &sink) }
                try sink.flush()
                if sink.isBroken || acquired.isEmpty && exitAtEnd { break }
                if !acquired.isEmpty {
                    try await worker.acknowledge(acquired.map { ($0, .accept) })
                }
                remaining -= acquired.count
            }
        } catch {
            await worker.close()
            throw error
        }
        await worker.close()
    }

    private func write(_ consumer: Consumer) async throws {
        let writer = RecordWriter(format: format, keySeparator: keySeparator ?? "\t")
        var sink = ByteSink(STDOUT_FILENO)
        var remaining = maxMessages ?? .max
        var last: ConsumedRecord?
        for try await records in consumer {
            try records.forEach { record in
                guard remaining > 0, !sink.isBroken, header.allSatisfy({ $0.matches(record) })
                else { return }
                remaining -= 1
                if remaining == 0 { last = record }
                try writer.write(record, to: &sink)
            }
            // The output is flushed after every fetch, so that records that come slowly are seen at once.
            try sink.flush()
            if sink.isBroken { break }
            if remaining == 0 {
                // Only a part of the last fetch was written, so only that part is committed.
                if group != nil, let last { try await consumer.commit([last.commitOffset]) }
                break
            }
            // A member of a group goes round once more: asking for more records marks these as done.
            if group == nil, Interruption.isRequested { break }
        }
    }
}

/// A header that records must have, with any value or with this one.
struct HeaderFilter: ExpressibleByArgument {
    var name: String
    var value: [UInt8]?

    init?(argument: String) {
        let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard let name = parts.first, !name.isEmpty else { return nil }
        self.name = String(name)
        value = parts.count == 2 ? Array(parts[1].utf8) : nil
    }

    func matches(_ record: ConsumedRecord) -> Bool {
        record.headers.contains { header in
            guard header.name == name else { return false }
            guard let value else { return true }
            return header.value?.readableBytesView.elementsEqual(value) ?? false
        }
    }
}
