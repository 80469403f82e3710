import ArgumentParser
import CommandSupport
import Glibc
import Millrace
import NIOCore

/// `millrace consume`: writes records to standard output.
package struct ConsumeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "consume", abstract: "Consume records and write them to standard output.",
        discussion: """
            By default, the command starts at the end of each partition and runs until Ctrl-C. Records are ordered \
            within a partition, and interleaved across partitions.

            With --group, it joins a consumer group, resumes from the group's committed offsets, and commits records \
            after writing them to standard output. --from-beginning and --from-time then apply only to partitions \
            without a committed offset.

            With --share, it joins a share group (a queue): all members receive records from all partitions, and \
            each record is acknowledged after it is written. --exit-at-end then exits after 2 seconds without \
            records.

            --format json prints one object per line, with the fields topic, partition, offset, timestamp, key, value \
            and headers. Keys and values that are not valid UTF-8 are printed as {"base64": "…"}.

            A format template may contain \(RecordTemplate.help). No newline is added after a record, so include \
            one: --format '%t-%p %o: %s\\n'.
            """)

    @Argument(help: "The topics to consume.")
    var topics: [String] = []

    @Option(
        help: ArgumentHelp(
            "Also consume all topics whose full name matches this regular expression.",
            valueName: "regex"))
    var pattern: String?

    @Option(help: "Join this consumer group.")
    var group: String?

    @Flag(help: "Treat --group as a share group (a queue).")
    var share = false

    @Flag(
        help:
            "Use read_committed isolation: skip aborted transactions and wait for open ones. Always on with --share."
    )
    var readCommitted = false

    @Option(
        help: """
            The consumer's rack, matching the brokers' broker.rack. Fetches from replicas in this rack if the \
            brokers' replica.selector allows it.
            """)
    var rack: String?

    @Flag(help: "Start at the earliest offset.")
    var fromBeginning = false

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Start at the first record at or after this time: \(TimeArgument.help).",
            valueName: "time"
        ))
    var fromTime: TimeArgument?

    @Option(help: "Start at this offset in each partition.")
    var offset: Int64?

    @Option(name: .long, parsing: .singleValue, help: "Consume only this partition (repeatable).")
    var partition: [Int32] = []

    @Option(help: "Exit after this many records.")
    var maxMessages: Int?

    @Flag(help: "Exit after reaching the offsets that were the end of the log at startup.")
    var exitAtEnd = false

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp(
            "Print only records with this header (repeatable).", valueName: "name[=value]"))
    var header: [HeaderFilter] = []

    @Option(
        help: ArgumentHelp(
            "Output format: value, key-value, json or a template.",
            valueName: "format"),
        transform: { try RecordFormat($0) })
    var format = RecordFormat.value

    @Option(help: "The separator for --format key-value. Defaults to a tab.")
    var keySeparator: String?

    @OptionGroup var client: ClientOptions

    func validate() throws {
        guard !topics.isEmpty || pattern != nil else {
            throw ValidationError("Specify a topic or --pattern.")
        }
        guard [fromBeginning, fromTime != nil, offset != nil].count(where: { $0 }) <= 1 else {
            throw ValidationError("Specify only one of --from-beginning, --from-time and --offset.")
        }
        if group != nil, offset != nil || !partition.isEmpty {
            throw ValidationError(
                "--offset and --partition can't be used with --group. To change the group's position, use"
                    + " `millrace group reset-offsets`.")
        }
        if share,
            group == nil || pattern != nil || fromTime != nil || rack != nil || !header.isEmpty
        {
            throw ValidationError(
                "--share requires --group, and can't be used with --pattern, --from-time, --rack or --header."
            )
        }
        if !partition.isEmpty, topics.count != 1 || pattern != nil {
            throw ValidationError("--partition requires exactly one topic.")
        }
        if let offset, offset < 0 { throw ValidationError("--offset must not be negative.") }
        if let maxMessages, maxMessages < 1 {
            throw ValidationError("--max-messages must be at least 1.")
        }
        if partition.contains(where: { $0 < 0 }) {
            throw ValidationError("--partition must not be negative.")
        }
        if let pattern, (try? Regex(pattern)) == nil {
            throw ValidationError("--pattern is not a valid regular expression: '\(pattern)'.")
        }
    }

    func run() async throws {
        InterruptHandler.install()
        try await client.withClient { client in
            if share, let group { return try await consumeShareGroup(in: group, client) }
            let consumer = try await makeConsumer(client)
            InterruptHandler.onRequest { Task { await consumer.close() } }
            do {
                try await write(consumer)
            } catch {
                await consumer.close()
                throw error
            }
            await consumer.close()
            if !consumer.isEndConfirmed {
                printError(
                    "millrace: the brokers can't reach an active controller, so the end offsets are unconfirmed;"
                        + " the brokers agree that these are all committed records")
            }
        }
    }

    // MARK: Input

    private func makeConsumer(_ client: MillraceClient) async throws -> Consumer {
        var configuration = ConsumerConfiguration()
        configuration.stopsAtEnd = exitAtEnd
        configuration.rack = rack
        if readCommitted { configuration.isolation = .readCommitted }
        configuration.onGap = { gap in
            printError(
                "millrace: offsets \(gap.start) to \(gap.end) of \(gap.topic)-\(gap.partition) are no longer"
                    + " available")
        }
        guard let group else {
            // With --from-beginning, skip to the log start offset if retention overtakes the consumer.
            configuration.autoOffsetReset = fromBeginning ? .earliest : .fail
            return try Consumer(
                client: client, partitions: try await assignments(by: Admin(client: client)),
                includesNewPartitions: partition.isEmpty && !exitAtEnd, configuration: configuration
            )
        }
        configuration.autoOffsetReset =
            fromTime.map { .byDuration($0.age) } ?? (fromBeginning ? .earliest : .latest)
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
            assignments += try await selection.resolve(by: admin).map {
                ConsumerAssignment(topic: name, partition: $0.partition, start: start)
            }
        }
        return assignments
    }

    // MARK: Output

    private func consumeShareGroup(in group: String, _ client: MillraceClient) async throws {
        let shareConsumer = ShareConsumer(
            client: client, group: group, topics: topics, startsAtEnd: !fromBeginning)
        let writer = RecordWriter(format: format, keySeparator: keySeparator ?? "\t")
        var sink = BufferedOutput(STDOUT_FILENO)
        var remaining = maxMessages ?? .max
        do {
            while remaining > 0, !InterruptHandler.isRequested {
                let acquired = try await shareConsumer.acquire(
                    maxRecords: min(remaining, 100), timeout: .milliseconds(exitAtEnd ? 2_000 : 500)
                )
                for next in acquired { try writer.write(next.record, to: &sink) }
                try sink.flush()
                if sink.isPipeClosed || acquired.isEmpty && exitAtEnd { break }
                if !acquired.isEmpty {
                    try await shareConsumer.acknowledge(acquired.map { ($0, .accept) })
                }
                remaining -= acquired.count
            }
        } catch {
            await shareConsumer.close()
            throw error
        }
        await shareConsumer.close()
    }

    private func write(_ consumer: Consumer) async throws {
        let writer = RecordWriter(format: format, keySeparator: keySeparator ?? "\t")
        var sink = BufferedOutput(STDOUT_FILENO)
        var remaining = maxMessages ?? .max
        var last: ConsumedRecord?
        for try await records in consumer {
            try records.forEach { record in
                guard remaining > 0, !sink.isPipeClosed, header.allSatisfy({ $0.matches(record) })
                else { return }
                remaining -= 1
                if remaining == 0 { last = record }
                try writer.write(record, to: &sink)
            }
            // Flush after every fetch, so that records of a slow topic appear immediately.
            try sink.flush()
            if sink.isPipeClosed { break }
            if remaining == 0 {
                // Only part of the last fetch was written, so commit only that part.
                if group != nil, let last { try await consumer.commit([last.commitOffset]) }
                break
            }
            // A group member iterates once more, because requesting more records marks these as processed.
            if group == nil, InterruptHandler.isRequested { break }
        }
    }
}

/// Matches records that have a header with this name and, if given, this value.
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
