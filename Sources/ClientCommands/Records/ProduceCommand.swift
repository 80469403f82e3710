import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Millrace

/// `millrace produce`: sends lines of standard input, or whole files, as records.
package struct ProduceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "produce", abstract: "Produce records from standard input or files.",
        discussion: """
            By default, each line of standard input becomes one record. The command stops at the end of the input or \
            at the first failed record, waits for outstanding acknowledgements, and prints a summary to standard \
            error. On Ctrl-C, it prints the summary and exits within a second.

            With --input json, each line is an object in the format of `millrace consume --format json`. For example, \
            to copy a topic with its keys, headers, timestamps and partitions:

              millrace consume old --from-beginning --exit-at-end --format json |
                millrace produce new --input json

            Only the `value` field is required: a string, {"base64": "…"}, or null for a tombstone.
            """)

    @Argument(help: "The topic to produce to.")
    var topic: String

    @Option(help: "Input format.")
    var input: RecordInput = .lines

    @Option(
        help: ArgumentHelp(
            #"The record delimiter. Defaults to a newline. Supports the escapes \n, \t, \0 and \xHH."#,
            valueName: "text"))
    var separator: EscapedText?

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp(
            "Send this file as one record, instead of reading standard input (repeatable).",
            valueName: "path"))
    var file: [String] = []

    @Option(
        help: "Split each line into key and value at this string. Lines without it have no key.")
    var keySeparator: String?

    @Option(help: "The default key, for records that have none.")
    var key: String?

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp("Add a header to every record (repeatable).", valueName: "name=value"))
    var header: [HeaderOption] = []

    @Flag(
        help: "Send empty values as null (tombstones), which delete their keys in compacted topics."
    )
    var emptyIsTombstone = false

    @Option(help: "Send all records to this partition.")
    var partition: Int32?

    @Option(
        help: ArgumentHelp(
            "'key-hash' hashes the key and spreads keyless records evenly. 'sticky' switches partitions per batch,"
                + " and 'round-robin' per record. Defaults to the partition in the JSON input, then 'key-hash'."
        )
    )
    var partitioner: PartitionerOption?

    @Option(help: ArgumentHelp("Maximum records per second.", valueName: "records"))
    var rate: Double?

    @Option(
        help: ArgumentHelp(
            "The delivery timeout of each record, including retries.", valueName: "seconds"))
    var timeout: Double = 120

    @OptionGroup var batches: BatchOptions
    @OptionGroup var client: ClientOptions

    func validate() throws {
        if keySeparator?.isEmpty == true {
            throw ValidationError("--key-separator must not be empty.")
        }
        if let partition, partition < 0 {
            throw ValidationError("--partition must not be negative.")
        }
        if partition != nil, partitioner != nil {
            throw ValidationError("Specify only one of --partition and --partitioner.")
        }
        if let rate, !(rate > 0) { throw ValidationError("--rate must be positive.") }
        guard timeout * 1000 > batches.lingerMs, timeout <= 1e6 else {
            throw ValidationError("--timeout must be longer than --linger-ms, and at most 1000000.")
        }
        if input == .json, keySeparator != nil || separator != nil || !file.isEmpty {
            throw ValidationError(
                "--input json can't be used with --key-separator, --separator or --file.")
        }
        if !file.isEmpty, separator != nil || keySeparator != nil {
            throw ValidationError(
                "--file sends whole files, and can't be used with --separator or --key-separator.")
        }
    }

    func run() async throws {
        let progress = ProduceProgress(batches.acks.acks, unit: file.isEmpty ? "line" : "file")
        InterruptHandler.install { progress.printSummary() }
        let notice = RetryNotice()
        let isComplete = try await client.withClient(notice: notice) { client in
            progress.startMonitoring(notice)
            return try await produce(with: client, progress)
        }
        if InterruptHandler.isRequested { throw ExitCode(InterruptHandler.exitCode) }
        if !isComplete { throw ExitCode.failure }
    }

    /// Sends the whole input, and returns whether every record was acknowledged.
    private func produce(
        with client: MillraceClient, _ progress: ProduceProgress
    ) async throws -> Bool {
        var configuration = batches.configuration
        configuration.deliveryTimeout = .milliseconds(Int64(timeout * 1000))
        configuration.partitioner = partitioner?.partitioner ?? .keyHash
        configuration.onDelivery = { progress.deliveries.add($0) }
        let producer = try Producer(client: client, configuration: configuration)
        InterruptHandler.onRequest {
            // Give in-flight records time to complete, but abort before the interrupt handler exits the process.
            usleep(700_000)
            Task { await producer.closeImmediately() }
        }
        try await producer.waitUntilReady(for: topic)

        let sender = RecordSender(self, producer, progress)
        var limiter = rate.map { RecordRateLimiter(rate: $0) }
        var failure: String?
        do {
            if file.isEmpty {
                let lines = LineReader(STDIN_FILENO, separator: separator?.bytes ?? [0x0A])
                try await send(lines, by: sender, &limiter, progress)
            }
            for path in file where progress.deliveries.failed == 0 && !InterruptHandler.isRequested
            {
                try await send(path, by: sender, &limiter, progress)
            }
        } catch let error as MillraceError {
            // After an interrupt, the producer is expected to reject further records.
            if !InterruptHandler.isRequested {
                failure = "\(progress.nextPosition): \(error.text)"
            }
        } catch {
            failure = "\(progress.nextPosition): \(error)"
        }
        await producer.close()
        if failure == nil, !InterruptHandler.isRequested { failure = progress.deliveryFailure }
        progress.printSummary(failure)
        return failure == nil
    }

    private func send(
        _ lines: LineReader, by sender: RecordSender, _ limiter: inout RecordRateLimiter?,
        _ progress: ProduceProgress
    ) async throws {
        var lines = lines
        while progress.deliveries.failed == 0, try lines.fill() {
            let timestamp = SystemClock.unixMilliseconds
            while let line = lines.next() {
                await limiter?.wait()
                // At a low rate, the lines of one read can take hours.
                if limiter != nil, progress.deliveries.failed > 0 { return }
                while try !lines.withBytes(of: line, { try sender.send($0, timestamp) }) {
                    try await sender.producer.waitUntilReady(for: topic)
                }
                progress.add(bytes: line.count)
            }
        }
    }

    private func send(
        _ path: String, by sender: RecordSender, _ limiter: inout RecordRateLimiter?,
        _ progress: ProduceProgress
    ) async throws {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw CommandFailure("can't open \(path): \(systemMessage(errno))")
        }
        defer { close(descriptor) }
        var content = LineReader(descriptor, separator: [])
        while try content.fill() {}
        if InterruptHandler.isRequested { return }
        let whole = content.next() ?? 0..<0
        await limiter?.wait()
        let timestamp = SystemClock.unixMilliseconds
        while try !content.withBytes(of: whole, { try sender.send($0, timestamp) }) {
            try await sender.producer.waitUntilReady(for: topic)
        }
        progress.add(bytes: whole.count)
    }
}

/// Limits the record rate, catching up on at most 100 ms of delay.
private struct RecordRateLimiter {
    let interval: Duration
    var nextSendTime = SystemClock.now

    init(rate: Double) {
        interval = .nanoseconds(Int64(min(1e9 / rate, 1e15)))
    }

    mutating func wait() async {
        var now = SystemClock.now
        nextSendTime = max(nextSendTime, now + .milliseconds(-100))
        while nextSendTime > now, !InterruptHandler.isRequested {
            try? await Task.sleep(for: min(nextSendTime - now, .milliseconds(100)))
            now = SystemClock.now
        }
        nextSendTime = nextSendTime + interval
    }
}
