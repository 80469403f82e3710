import ArgumentParser
import Essentials
import Glibc
import Millrace

/// `millrace produce TOPIC`: a line of standard input a record, or a file.
struct ProduceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "produce", abstract: "Send lines of standard input, or files, as records.",
        discussion: """
            Ends at the end of input, or with the first record that fails; then waits for what was sent \
            and reports on standard error how many records were acknowledged. Ctrl-C ends it within a \
            second, with the same report.

            With --input json each line is an object as `millrace consume --format json` writes it, so \
            that this copies a topic with keys, headers, timestamps and partitions:

              millrace consume old --from-beginning --exit-at-end --format json |
                millrace produce new --input json

            Only `value` is needed: a string, {"base64": "…"}, or null to delete the key.
            """)

    @Argument(help: "The topic to send to.")
    var topic: String

    @Option(help: "What the input consists of.")
    var input: RecordInput = .lines

    @Option(
        help: ArgumentHelp(
            #"What ends a record of the input, in place of a line feed: text with \n, \t, \0 or \xHH."#,
            valueName: "text"))
    var separator: EscapedText?

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp(
            "Send this file as one record, in place of standard input; repeatable.",
            valueName: "path"))
    var file: [String] = []

    @Option(help: "What separates a line's key from its value; a line without it has no key.")
    var keySeparator: String?

    @Option(help: "The key of every record that has none of its own.")
    var key: String?

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp("A header for every record; repeatable.", valueName: "name=value"))
    var header: [HeaderOption] = []

    @Flag(help: "Send an empty value as null, which deletes its key in a compacted topic.")
    var emptyIsTombstone = false

    @Option(help: "The partition to send to.")
    var partition: Int32?

    @Option(
        help: ArgumentHelp(
            "How a record's partition is chosen: by the hash of its key (evenly without a key), a batch at"
                + " a time, or in turn. Else the partition that a line of JSON names, or key-hash.")
    )
    var partitioner: PartitionerOption?

    @Option(help: ArgumentHelp("Send no more records a second than this.", valueName: "records"))
    var rate: Double?

    @Option(
        help: ArgumentHelp(
            "How long to try until a record counts as failed.", valueName: "seconds"))
    var timeout: Double = 120

    @OptionGroup var batches: BatchOptions
    @OptionGroup var client: ClientOptions

    func validate() throws {
        if keySeparator?.isEmpty == true {
            throw ValidationError("--key-separator must not be empty.")
        }
        if let partition, partition < 0 {
            throw ValidationError("--partition must be 0 or more.")
        }
        if partition != nil, partitioner != nil {
            throw ValidationError("Give either --partition or --partitioner.")
        }
        if let rate, !(rate > 0) { throw ValidationError("--rate must be above 0.") }
        guard timeout * 1000 > batches.lingerMs, timeout <= 1e6 else {
            throw ValidationError("--timeout must be longer than --linger-ms, and 1000000 at most.")
        }
        if input == .json, keySeparator != nil || separator != nil || !file.isEmpty {
            throw ValidationError(
                "--input json goes without --key-separator, --separator and --file.")
        }
        if !file.isEmpty, separator != nil || keySeparator != nil {
            throw ValidationError(
                "--file sends whole files: --separator and --key-separator mean nothing there.")
        }
    }

    func run() async throws {
        let progress = ProduceProgress(batches.acks.acks, unit: file.isEmpty ? "line" : "file")
        Interruption.listen { progress.report() }
        let notice = WaitingNotice()
        let isComplete = try await client.withClient(notice: notice) { client in
            progress.watch(notice)
            return try await produce(with: client, progress)
        }
        if Interruption.isRequested { throw ExitCode(Interruption.exitCode) }
        if !isComplete { throw ExitCode.failure }
    }

    /// Sends the whole input; false when some of it was not acknowledged.
    private func produce(
        with client: MillraceClient, _ progress: ProduceProgress
    ) async throws -> Bool {
        var configuration = batches.configuration
        configuration.deliveryTimeout = .milliseconds(Int64(timeout * 1000))
        configuration.partitioner = partitioner?.partitioner ?? .keyHash
        configuration.onDelivery = { progress.count.add($0) }
        let producer = try Producer(client: client, configuration: configuration)
        Interruption.onRequest {
            // This is later than records on their way need, and earlier than the process is ended.
            usleep(700_000)
            Task { await producer.abandon() }
        }
        try await producer.waitUntilReady(for: topic)

        let sender = RecordSender(self, producer, progress)
        var pace = rate.map { Pace(rate: $0) }
        var failure: String?
        do {
            if file.isEmpty {
                let lines = LineReader(STDIN_FILENO, separator: separator?.bytes ?? [0x0A])
                try await send(lines, by: sender, &pace, progress)
            }
            for path in file where progress.count.failed == 0 && !Interruption.isRequested {
                try await send(path, by: sender, &pace, progress)
            }
        } catch let error as MillraceError {
            // A producer that was abandoned accepts no more records.
            if !Interruption.isRequested {
                failure = "\(progress.next): \(error.text)"
            }
        } catch {
            failure = "\(progress.next): \(error)"
        }
        await producer.close()
        if failure == nil, !Interruption.isRequested { failure = progress.deliveryFailure }
        progress.report(failure)
        return failure == nil
    }

    private func send(
        _ lines: LineReader, by sender: RecordSender, _ pace: inout Pace?,
        _ progress: ProduceProgress
    ) async throws {
        var lines = lines
        while progress.count.failed == 0, try lines.fill() {
            let timestamp = SystemClock.unixMilliseconds
            while let line = lines.next() {
                await pace?.wait()
                while try !lines.withBytes(of: line, { try sender.send($0, timestamp) }) {
                    try await sender.producer.waitUntilReady(for: topic)
                }
                progress.add(bytes: line.count)
            }
        }
    }

    private func send(
        _ path: String, by sender: RecordSender, _ pace: inout Pace?, _ progress: ProduceProgress
    ) async throws {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw CommandFailure("can't open \(path): \(systemMessage(errno))")
        }
        defer { close(descriptor) }
        var content = LineReader(descriptor, separator: [])
        while try content.fill() {}
        if Interruption.isRequested { return }
        let whole = content.next() ?? 0..<0
        await pace?.wait()
        let timestamp = SystemClock.unixMilliseconds
        while try !content.withBytes(of: whole, { try sender.send($0, timestamp) }) {
            try await sender.producer.waitUntilReady(for: topic)
        }
        progress.add(bytes: whole.count)
    }
}

/// Lets no more than so many records a second go by, and makes up for no more than a tenth of a second.
private struct Pace {
    let interval: Duration
    var next = SystemClock.now

    init(rate: Double) {
        interval = .nanoseconds(Int64(min(1e9 / rate, 1e15)))
    }

    mutating func wait() async {
        var now = SystemClock.now
        next = max(next, now + .milliseconds(-100))
        while next > now, !Interruption.isRequested {
            try? await Task.sleep(for: min(next - now, .milliseconds(100)))
            now = SystemClock.now
        }
        next = next + interval
    }
}
