import ArgumentParser
import CommandSupport
import Millrace

import enum Essentials.JSONValue
import func Essentials.counted

/// `millrace group reset-offsets`: resets a consumer group's committed offsets.
struct GroupResetOffsetsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "reset-offsets",
        abstract: "Reset a consumer group's offsets.",
        discussion: """
            The group must have no active members, and is created if it does not exist. Without --topic, the command \
            resets every partition for which the group has a committed offset.

            --from-file reads either CSV lines of the form topic,partition,offset or the output of \
            `millrace group describe --output json`.
            """)

    @Argument(help: "The group ID.")
    var group: String

    @Option(parsing: .singleValue, help: TopicSelection.help)
    var topic: [TopicSelection] = []

    @Flag(help: "Reset to the earliest offset.")
    var toEarliest = false

    @Flag(help: "Reset to the latest offset.")
    var toLatest = false

    @Option(help: "Reset to this offset.")
    var toOffset: Int64?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Reset to the first record at or after this time: \(TimeArgument.help).",
            valueName: "time"
        ))
    var toTime: TimeArgument?

    @Option(
        parsing: .unconditional,
        help: "Shift each offset by this many records. A negative number rewinds.")
    var shiftBy: Int64?

    @Option(help: ArgumentHelp("Reset to the offsets in this file.", valueName: "file"))
    var fromFile: String?

    @OptionGroup var dryRunOptions: DryRunOptions

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard targets.count + (fromFile == nil ? 0 : 1) == 1 else {
            throw ValidationError(
                "Specify exactly one of --to-earliest, --to-latest, --to-offset, --to-time,"
                    + " --shift-by and --from-file.")
        }
        if let toOffset, toOffset < 0 { throw ValidationError("--to-offset must not be negative.") }
    }

    private enum ResetTarget {
        case earliest
        case latest
        case offset(Int64)
        case time(TimeArgument)
        case shift(Int64)
    }

    /// The reset targets given as options, excluding `--from-file`.
    private var targets: [ResetTarget] {
        [
            toEarliest ? .earliest : nil, toLatest ? .latest : nil, toOffset.map { .offset($0) },
            toTime.map { .time($0) }, shiftBy.map { .shift($0) },
        ].compactMap { $0 }
    }

    func run() async throws {
        let changes = try await client.withClient { client in
            let admin = Admin(client: client)
            let committed = try await committedOffsets(by: admin)
            let targets = try await targets(from: committed, by: admin)
            var changes: [OffsetChange] = []
            for (name, target) in targets.sorted(by: { $0.key < $1.key }) {
                changes.append(
                    try await change(of: name, to: target, from: committed[name], by: admin))
            }
            if !dryRunOptions.dryRun {
                let offsets = changes.map {
                    GroupOffset(
                        topic: $0.name.topic, partition: $0.name.partition, offset: $0.new)
                }
                try throwIfRejected(try await admin.alterOffsets(offsets, of: group))
            }
            return changes
        }
        show(changes)
    }

    /// Returns the group's committed offsets.
    ///
    /// - Throws: `CommandFailure` if the group has active members.
    private func committedOffsets(by admin: Admin) async throws -> [TopicPartition: Int64] {
        let description: GroupDescription
        do throws(MillraceError) {
            description = try await admin.describeGroup(group)
        } catch {
            guard error.code == .groupIDNotFound else { throw error }
            return [:]
        }
        guard description.members.isEmpty else {
            let members = description.members.prefix(10).map { member in
                "\(member.instanceID ?? member.id) at \(member.host)"
            }
            let rest = description.members.count - members.count
            throw CommandFailure(
                "group '\(group)' has active members; stop them before resetting offsets: "
                    + members.joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : ""))
        }
        var offsets: [TopicPartition: Int64] = [:]
        for partition in description.partitions { offsets[partition.name] = partition.offset }
        return offsets
    }

    /// Returns the reset target of each selected partition.
    private func targets(
        from committed: [TopicPartition: Int64], by admin: Admin
    ) async throws -> [TopicPartition: ResetTarget] {
        if let fromFile {
            let offsets = try OffsetsFile.read(fromFile).filter { name, _ in
                topic.isEmpty || topic.contains { $0.contains(name) }
            }
            guard !offsets.isEmpty else {
                throw CommandFailure("\(fromFile) contains no offsets for the selected partitions")
            }
            return offsets.mapValues { .offset($0) }
        }
        guard let target = targets.first else { return [:] }
        var names = Set(committed.keys)
        if !topic.isEmpty {
            names = []
            for selection in topic { names.formUnion(try await selection.resolve(by: admin)) }
        }
        if case .shift = target { names.formIntersection(committed.keys) }
        guard !names.isEmpty else {
            throw CommandFailure(
                "group '\(group)' has no committed offsets for these partitions"
                    + (topic.isEmpty ? "; specify the topics with --topic" : ""))
        }
        return Dictionary(uniqueKeysWithValues: names.map { ($0, target) })
    }

    private func change(
        of name: TopicPartition, to target: ResetTarget, from old: Int64?, by admin: Admin
    ) async throws(MillraceError) -> OffsetChange {
        func find(_ position: StartPosition) async throws(MillraceError) -> Int64? {
            try await admin.offset(of: position, topic: name.topic, partition: name.partition)
                .offset
        }
        let start = try await find(.earliest) ?? 0
        let end = try await find(.latest) ?? start
        let requested: Int64 =
            switch target {
            case .earliest: start
            case .latest: end
            case .offset(let offset): offset
            case .time(let time): try await find(.timestamp(time.milliseconds)) ?? end
            // A shift beyond either end of the log is clamped.
            case .shift(let count):
                min(max((old ?? start).addingReportingOverflow(count).partialValue, start), end)
            }
        return OffsetChange(name: name, old: old, requested: requested, start: start, end: end)
    }

    private func show(_ changes: [OffsetChange]) {
        var table = Table("TOPIC", "PARTITION", "OFFSET", "NEW OFFSET", "REPLAYED", "SKIPPED")
        for change in changes {
            table.add(
                change.name.topic, "\(change.name.partition)", change.old.map { "\($0)" } ?? "-",
                "\(change.new)", "\(change.replayed)", "\(change.skipped)")
        }
        let replayed = changes.reduce(0) { $0 + $1.replayed }
        let skipped = changes.reduce(0) { $0 + $1.skipped }
        let outcome =
            dryRunOptions.dryRun
            ? "would replay \(counted(replayed, "record")) and skip"
            : "will replay \(counted(replayed, "record")) and skip"
        printResult(
            output.output,
            json: .object([
                ("group", .string(group)), ("dryRun", .bool(dryRunOptions.dryRun)),
                ("replayed", JSONValue(replayed)), ("skipped", JSONValue(skipped)),
                ("partitions", .array(changes.map(\.json))),
            ]),
            text: table.lines + ["Group \(group) \(outcome) \(skipped)"])
        for change in changes where change.new != change.requested {
            printError(
                "millrace: offset \(change.requested) is out of range for \(change.name) (\(change.start) to"
                    + " \(change.end)); using \(change.new)")
        }
    }
}

/// A group's old and new offset in one partition.
struct OffsetChange {
    var name: TopicPartition
    /// `nil` if the group had no committed offset.
    var old: Int64?
    var requested: Int64
    /// The partition's earliest offset; `end` is its latest.
    var start: Int64
    var end: Int64

    /// The requested offset, clamped to the partition's range.
    var new: Int64 { min(max(requested, start), end) }

    /// The number of records that the group will consume again.
    var replayed: Int64 { old.map { max(0, min($0, end) - new) } ?? 0 }
    /// The number of unconsumed records that the group will skip.
    var skipped: Int64 { old.map { max(0, new - max($0, start)) } ?? 0 }

    var json: JSONValue {
        .object([
            ("topic", .string(name.topic)), ("partition", JSONValue(name.partition)),
            ("offset", JSONValue(new)), ("before", JSONValue(old)),
            ("replayed", JSONValue(replayed)), ("skipped", JSONValue(skipped)),
        ])
    }
}
