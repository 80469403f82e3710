import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace group configure`: changes a share group's delivery settings.
struct GroupConfigureCommand: AsyncParsableCommand {
    enum Start: String, ExpressibleByArgument, CaseIterable {
        case earliest, latest
    }

    static let configuration = CommandConfiguration(
        commandName: "configure",
        abstract: "Configure a share group, creating it if it does not exist."
    )

    @Argument(help: "The group ID.")
    var group: String

    @Option(
        help:
            "Where to start in partitions that the group has not consumed. Defaults to the first consumer's setting."
    )
    var start: Start?

    @Option(
        help: "The record lock duration, after which a record is redelivered. Initially 30000.")
    var lockMs: Int32?

    @Option(help: "Maximum delivery attempts before a record is discarded. Initially 5.")
    var maxDeliveries: Int32?

    @Option(
        help:
            "The topic for copies of records that are rejected or reach --max-deliveries. Use '' for none."
    )
    var deadLetterTopic: String?

    @Flag(
        inversion: .prefixedNo, help: "Deliver records with the same key one at a time, in order.")
    var orderByKey: Bool?

    @Option(
        help:
            "The delay before a released record is redelivered. Doubles with each further attempt."
    )
    var backoffMs: Int32?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        var requested = ShareGroupConfiguration()
        requested.startsAtEnd = start.map { $0 == .latest }
        requested.lockDuration = lockMs.map { .milliseconds($0) }
        requested.maxDeliveries = maxDeliveries
        requested.deadLetterTopic = deadLetterTopic
        requested.isOrderedByKey = orderByKey
        requested.backoff = backoffMs.map { .milliseconds($0) }
        let settings = try await client.withClient {
            try await Admin(client: $0).configureShareGroup(group, requested)
        }
        printResult(
            output.output, json: settings.json, text: ["Share group \(group): \(settings.summary)"])
    }
}

/// `millrace group redeliver`: redelivers the records listed in a share group's dead-letter topic.
struct GroupRedeliverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redeliver",
        abstract: "Redeliver a share group's dead-lettered records.",
        discussion: """
            Reads the records written to the group's dead-letter topic since the last run, and redelivers the \
            original records from their source topics, to this group only. Progress is stored in the consumer group \
            GROUP.redeliver.
            """)

    @Argument(help: "The group ID.")
    var group: String

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let (count, missing) = try await client.withClient {
            try await Admin(client: $0).redeliverDeadLetters(of: group)
        }
        printResult(
            output.output,
            json: .object([("redelivered", JSONValue(count)), ("missing", JSONValue(missing))]),
            text: ["Records redelivered: \(count)"])
        guard missing == 0 else {
            throw CommandFailure(
                "\(missing) records are no longer in their source topics; only their dead letters remain"
            )
        }
    }
}

extension Admin {
    /// Runs `consumers`, and falls back to `shareGroup` if `name` is a share group instead of a consumer group.
    func withGroup<Result>(
        _ name: String, _ consumers: () async throws -> Result,
        orShareGroup shareGroup: () async throws -> Result
    ) async throws -> Result {
        do {
            return try await consumers()
        } catch let error as MillraceError where error.code == .groupIDNotFound {
            // Check the list first, because describing a share group creates the internal share group topic.
            guard (try? await listShareGroups())?.contains(where: { $0.name == name }) == true
            else {
                throw error
            }
            return try await shareGroup()
        }
    }
}

extension ShareGroupConfiguration {
    fileprivate var summary: String {
        var parts = [
            "lock duration \(TimeFormat.age(lockDuration?.milliseconds ?? 0))",
            "max \(counted(maxDeliveries ?? 0, "delivery", plural: "deliveries"))",
        ]
        if let backoff, backoff > .zero {
            parts.append("backoff \(TimeFormat.age(backoff.milliseconds))")
        }
        if isOrderedByKey == true { parts.append("ordered by key") }
        parts.append(
            deadLetterTopic.flatMap { $0.isEmpty ? nil : "dead-letter topic \($0)" }
                ?? "no dead-letter topic")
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

extension ShareGroupDescription {
    var lines: [String] {
        var progress = Table(
            "TOPIC", "PARTITION", "START OFFSET", "NEXT OFFSET", "UNFINISHED", "DELAYED",
            "BLOCKED BY KEY", "DISCARDED", "EXPIRED")
        var held = Table("TOPIC", "PARTITION", "OFFSETS", "WORKER", "LOCKED FOR", "DELIVERY COUNT")
        for state in partitions {
            let name = [state.name.topic, "\(state.name.partition)"]
            let counts = [
                state.startOffset, state.nextOffset, Int64(state.unfinished), Int64(state.delayed),
                Int64(state.blockedByKey), state.discarded, state.expired,
            ]
            progress.add(row: name + counts.map { "\($0)" })
            for run in state.acquired {
                let (first, last) = (run.offsets.lowerBound, run.offsets.upperBound - 1)
                held.add(
                    row: name + [
                        first == last ? "\(first)" : "\(first)-\(last)", run.consumer,
                        TimeFormat.age(max(0, SystemClock.unixMilliseconds - run.acquiredAt)),
                        "\(run.deliveryCount)",
                    ])
            }
        }
        var lines = [
            "Share group \(name): \(counted(consumers.count, "worker")); \(settings.summary)"
        ]
        lines += blocked.map {
            "\($0.partition.topic)-\($0.partition.partition) is blocked (\($0.reason)): \($0.message)"
        }
        if !partitions.isEmpty { lines += [""] + progress.lines }
        if partitions.contains(where: { !$0.acquired.isEmpty }) { lines += [""] + held.lines }
        return lines
    }

    var json: JSONValue {
        let partitions = partitions.map { state in
            let held = state.acquired.map {
                JSONValue.object([
                    ("offset", JSONValue($0.offsets.lowerBound)),
                    ("count", JSONValue($0.offsets.count)),
                    ("worker", .string($0.consumer)), ("acquiredAt", JSONValue($0.acquiredAt)),
                    ("deliveryCount", JSONValue($0.deliveryCount)),
                ])
            }
            return JSONValue.object([
                ("topic", .string(state.name.topic)),
                ("partition", JSONValue(state.name.partition)),
                ("startOffset", JSONValue(state.startOffset)),
                ("nextOffset", JSONValue(state.nextOffset)),
                ("unfinished", JSONValue(state.unfinished)), ("delayed", JSONValue(state.delayed)),
                ("blockedByKey", JSONValue(state.blockedByKey)),
                ("discarded", JSONValue(state.discarded)), ("expired", JSONValue(state.expired)),
                ("acquired", .array(held)),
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
            ("workers", .array(consumers.map(JSONValue.string))),
            ("partitions", .array(partitions)),
            ("blocked", .array(blocked)),
        ])
    }
}
