import ArgumentParser
import Essentials
import Millrace

/// `millrace group configure`: how a share group hands out records.
struct GroupConfigureCommand: AsyncParsableCommand {
    enum Start: String, ExpressibleByArgument, CaseIterable {
        case earliest, latest
    }

    static let configuration = CommandConfiguration(
        commandName: "configure",
        abstract: "Set how a share group hands out records; creates the group if it does not exist."
    )

    @Argument(help: "The group's name.")
    var group: String

    @Option(
        help:
            "Where the group begins in a partition that is new to it; else its first worker decides."
    )
    var start: Start?

    @Option(
        help: "How long a worker may hold a record before another gets it; 30000 in a new group.")
    var lockMs: Int32?

    @Option(help: "How often a record is delivered before it is given up; 5 in a new group.")
    var maxDeliveries: Int32?

    @Option(
        help:
            "The topic that gets a copy of each record that is given up, with the reason; '' for none."
    )
    var deadLetterTopic: String?

    @Flag(inversion: .prefixedNo, help: "Hand out one record of a key at a time, in their order.")
    var orderByKey: Bool?

    @Option(
        help:
            "How long a released record waits after its first delivery; twice as long after each further one."
    )
    var backoffMs: Int32?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        var wanted = QueueSettings()
        wanted.startsAtEnd = start.map { $0 == .latest }
        wanted.lockDuration = lockMs.map { .milliseconds($0) }
        wanted.maxDeliveries = maxDeliveries
        wanted.deadLetterTopic = deadLetterTopic
        wanted.isOrderedByKey = orderByKey
        wanted.backoff = backoffMs.map { .milliseconds($0) }
        let settings = try await client.withClient {
            try await Admin(client: $0).configureQueue(group, wanted)
        }
        printResult(
            output.output, json: settings.json, text: ["Share group \(group): \(settings.summary)"])
    }
}

/// `millrace group redeliver`: the way back from the dead-letter topic.
struct GroupRedeliverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redeliver",
        abstract: "Deliver the records again that a share group has given up.",
        discussion: """
            The dead letters that have come since the last time say which records these are. They are delivered from \
            their own topics, to this group only. The consumer group GROUP.redeliver remembers how far that has come.
            """)

    @Argument(help: "The group's name.")
    var group: String

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let (count, gone) = try await client.withClient {
            try await Admin(client: $0).redeliverDeadLetters(of: group)
        }
        printResult(
            output.output,
            json: .object([("redelivered", JSONValue(count)), ("gone", JSONValue(gone))]),
            text: ["Records that are delivered again: \(count)"])
        guard gone == 0 else {
            throw CommandFailure(
                "\(gone) records are not in their topics any more; their dead letters are all that is left"
            )
        }
    }
}

extension Admin {
    /// Does something with the consumer group of this name, or else with the share group.
    func withGroup<Result>(
        _ name: String, _ consumers: () async throws -> Result,
        orQueue queue: () async throws -> Result
    ) async throws -> Result {
        do {
            return try await consumers()
        } catch let error as MillraceError where error.code == .groupIDNotFound {
            // The list is asked first, because describing a share group creates the internal topic of share groups.
            guard (try? await listQueues())?.contains(where: { $0.name == name }) == true else {
                throw error
            }
            return try await queue()
        }
    }
}

extension QueueSettings {
    fileprivate var summary: String {
        var parts = [
            "locks of \(ClockText.age(lockDuration?.milliseconds ?? 0))",
            "\(counted(maxDeliveries ?? 0, "delivery", plural: "deliveries")) at most",
        ]
        if let backoff, backoff > .zero {
            parts.append("a back-off of \(ClockText.age(backoff.milliseconds))")
        }
        if isOrderedByKey == true { parts.append("in order by key") }
        parts.append(
            deadLetterTopic.flatMap { $0.isEmpty ? nil : "dead letters to \($0)" }
                ?? "no dead letters")
        return parts.joined(separator: ", ")
    }

    fileprivate var json: JSONValue {
        .object([
            ("start", JSONValue(startsAtEnd.map { $0 ? "latest" : "earliest" })),
            ("lockMs", JSONValue(lockDuration?.milliseconds)),
            ("maxDeliveries", JSONValue(maxDeliveries)),
            ("deadLetterTopic", JSONValue(deadLetterTopic)),
            ("orderByKey", JSONValue(isOrderedByKey)),
            ("backoffMs", JSONValue(backoff?.milliseconds)),
        ])
    }
}

extension QueueDescription {
    var lines: [String] {
        var progress = Table(
            "TOPIC", "PARTITION", "DONE BELOW", "READ TO", "UNFINISHED", "DELAYED", "BEHIND KEY",
            "GIVEN UP",
            "MISSED")
        var held = Table("TOPIC", "PARTITION", "OFFSETS", "WORKER", "HELD FOR", "DELIVERY")
        for state in partitions {
            let name = [state.name.topic, "\(state.name.partition)"]
            let counts = [
                state.startOffset, state.nextOffset, Int64(state.unfinished), Int64(state.delayed),
                Int64(state.behindKey), state.givenUp, state.missed,
            ]
            progress.add(row: name + counts.map { "\($0)" })
            for run in state.held {
                let (first, last) = (run.offsets.lowerBound, run.offsets.upperBound - 1)
                held.add(
                    row: name + [
                        first == last ? "\(first)" : "\(first)-\(last)", run.worker,
                        ClockText.age(max(0, SystemClock.unixMilliseconds - run.since)),
                        "\(run.deliveryCount)",
                    ])
            }
        }
        var lines = [
            "Share group \(name): \(counted(workers.count, "worker")); \(settings.summary)"
        ]
        lines += blocked.map {
            "\($0.partition.topic)-\($0.partition.partition) is blocked (\($0.reason)): \($0.message)"
        }
        if !partitions.isEmpty { lines += [""] + progress.lines }
        if partitions.contains(where: { !$0.held.isEmpty }) { lines += [""] + held.lines }
        return lines
    }

    var json: JSONValue {
        let partitions = partitions.map { state in
            let held = state.held.map {
                JSONValue.object([
                    ("offset", JSONValue($0.offsets.lowerBound)),
                    ("count", JSONValue($0.offsets.count)),
                    ("worker", .string($0.worker)), ("since", JSONValue($0.since)),
                    ("deliveryCount", JSONValue($0.deliveryCount)),
                ])
            }
            return JSONValue.object([
                ("topic", .string(state.name.topic)),
                ("partition", JSONValue(state.name.partition)),
                ("startOffset", JSONValue(state.startOffset)),
                ("nextOffset", JSONValue(state.nextOffset)),
                ("unfinished", JSONValue(state.unfinished)), ("delayed", JSONValue(state.delayed)),
                ("behindKey", JSONValue(state.behindKey)),
                ("givenUp", JSONValue(state.givenUp)), ("missed", JSONValue(state.missed)),
                ("held", .array(held)),
            ])
        }
        let blocked = blocked.map {
            JSONValue.object([
                ("topic", .string($0.partition.topic)),
                ("partition", JSONValue($0.partition.partition)),
                ("reason", .string($0.reason)), ("message", .string($0.message)),
            ])
        }
        return .object([
            ("group", .string(name)), ("protocol", .string("share")), ("settings", settings.json),
            ("workers", .array(workers.map(JSONValue.string))), ("partitions", .array(partitions)),
            ("blocked", .array(blocked)),
        ])
    }
}
