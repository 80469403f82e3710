import ArgumentParser
import func Essentials.counted
import Millrace

/// `millrace group reset-offsets`: where a group goes on.
struct GroupResetOffsetsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "reset-offsets",
        abstract: "Change where a group goes on, while it has no members.",
        discussion: """
            Without --topic it changes every partition in which the group has committed an offset. A \
            group that does not exist yet is made.

            A file has a line topic,partition,offset for each partition, or is the output of \
            `millrace group describe --output json`.
            """)

    @Argument(help: "The group's name.")
    var group: String

    @Option(parsing: .singleValue, help: TopicSelection.help)
    var topic: [TopicSelection] = []

    @Flag(help: "Go on with the oldest record.")
    var toEarliest = false

    @Flag(help: "Go on with what arrives from now on.")
    var toLatest = false

    @Option(help: "Go on at this offset.")
    var toOffset: Int64?

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "Go on with the first record since \(TimePoint.help).", valueName: "time"))
    var toTime: TimePoint?

    @Option(
        parsing: .unconditional,
        help: "Skip this many records in each partition; a negative number goes back.")
    var shiftBy: Int64?

    @Option(help: ArgumentHelp("Go on at the offsets in this file.", valueName: "file"))
    var fromFile: String?

    @OptionGroup var trial: DryRunOptions

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard goals.count + (fromFile == nil ? 0 : 1) == 1 else {
            throw ValidationError(
                "Say where to go on, in one way: --to-earliest, --to-latest, --to-offset, --to-time,"
                    + " --shift-by or --from-file.")
        }
        if let toOffset, toOffset < 0 { throw ValidationError("--to-offset must be 0 or more.") }
    }

    private enum Goal {
        case earliest
        case latest
        case offset(Int64)
        case time(TimePoint)
        case shift(Int64)
    }

    /// What the options say, but for a file.
    private var goals: [Goal] {
        [
            toEarliest ? .earliest : nil, toLatest ? .latest : nil, toOffset.map { .offset($0) },
            toTime.map { .time($0) }, shiftBy.map { .shift($0) },
        ].compactMap { $0 }
    }

    func run() async throws {
        let changes = try await client.withClient { client in
            let admin = Admin(client: client)
            let committed = try await committedOffsets(by: admin)
            let goals = try await goals(from: committed, by: admin)
            var changes: [OffsetChange] = []
            for (name, goal) in goals.sorted(by: { $0.key < $1.key }) {
                changes.append(
                    try await change(of: name, to: goal, from: committed[name], by: admin))
            }
            if !trial.dryRun {
                let offsets = changes.map {
                    GroupOffset(
                        topic: $0.name.topic, partition: $0.name.partition, offset: $0.new)
                }
                try report(try await admin.setOffsets(offsets, of: group))
            }
            return changes
        }
        show(changes)
    }

    /// Where the group stands now.
    ///
    /// - Throws: who its members are, if it has any.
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
                "group '\(group)' has members, which would go on from where they are; stop them first: "
                    + members.joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : ""))
        }
        var offsets: [TopicPartition: Int64] = [:]
        for partition in description.partitions { offsets[partition.name] = partition.offset }
        return offsets
    }

    /// What is wanted in each partition that is meant.
    private func goals(
        from committed: [TopicPartition: Int64], by admin: Admin
    ) async throws -> [TopicPartition: Goal] {
        if let fromFile {
            let offsets = try OffsetsFile.read(fromFile).filter { name, _ in
                topic.isEmpty || topic.contains { $0.contains(name) }
            }
            guard !offsets.isEmpty else {
                throw CommandFailure("\(fromFile) has no offsets of the partitions that are meant")
            }
            return offsets.mapValues { .offset($0) }
        }
        guard let goal = goals.first else { return [:] }
        var names = Set(committed.keys)
        if !topic.isEmpty {
            names = []
            for selection in topic { names.formUnion(try await selection.names(by: admin)) }
        }
        if case .shift = goal { names.formIntersection(committed.keys) }
        guard !names.isEmpty else {
            throw CommandFailure(
                "group '\(group)' has committed nothing there"
                    + (topic.isEmpty ? "; name the topics with --topic" : ""))
        }
        return Dictionary(uniqueKeysWithValues: names.map { ($0, goal) })
    }

    private func change(
        of name: TopicPartition, to goal: Goal, from old: Int64?, by admin: Admin
    ) async throws(MillraceError) -> OffsetChange {
        func find(_ position: StartPosition) async throws(MillraceError) -> Int64? {
            try await admin.offset(of: position, topic: name.topic, partition: name.partition)
                .offset
        }
        let start = try await find(.earliest) ?? 0
        let end = try await find(.latest) ?? start
        let wanted: Int64 =
            switch goal {
            case .earliest: start
            case .latest: end
            case .offset(let offset): offset
            case .time(let time): try await find(.timestamp(time.milliseconds)) ?? end
            // Going back by more than there is means to the beginning.
            case .shift(let count):
                min(max((old ?? start).addingReportingOverflow(count).partialValue, start), end)
            }
        return OffsetChange(name: name, old: old, wanted: wanted, start: start, end: end)
    }

    private func show(_ changes: [OffsetChange]) {
        var table = Table("TOPIC", "PARTITION", "OFFSET", "NEW", "REPLAYS", "SKIPS")
        for change in changes {
            table.add(
                change.name.topic, "\(change.name.partition)", change.old.map { "\($0)" } ?? "-",
                "\(change.new)", "\(change.replayed)", "\(change.skipped)")
        }
        let replayed = changes.reduce(0) { $0 + $1.replayed }
        let skipped = changes.reduce(0) { $0 + $1.skipped }
        let outcome =
            trial.dryRun
            ? "would read \(counted(replayed, "record")) again and skip"
            : "reads \(counted(replayed, "record")) again and skips"
        printResult(
            output.output,
            json: .object([
                ("group", .string(group)), ("dryRun", .bool(trial.dryRun)),
                ("replayed", JSONValue(replayed)), ("skipped", JSONValue(skipped)),
                ("partitions", .array(changes.map(\.json))),
            ]),
            text: table.lines + ["Group \(group) \(outcome) \(skipped)"])
        for change in changes where change.new != change.wanted {
            printError(
                "millrace: \(change.name) has offsets \(change.start) to \(change.end), so"
                    + " \(change.new) takes the place of \(change.wanted)")
        }
    }
}

/// A group's old and new place in a partition.
struct OffsetChange {
    var name: TopicPartition
    /// `nil` if the group had committed nothing.
    var old: Int64?
    var wanted: Int64
    /// The partition's offsets.
    var start: Int64
    var end: Int64

    /// The nearest that there is to what is wanted.
    var new: Int64 { min(max(wanted, start), end) }

    /// Records that the group had read, and reads again.
    var replayed: Int64 { old.map { max(0, min($0, end) - new) } ?? 0 }
    /// Records that the group had not read, and never does.
    var skipped: Int64 { old.map { max(0, new - max($0, start)) } ?? 0 }

    var json: JSONValue {
        .object([
            ("topic", .string(name.topic)), ("partition", JSONValue(name.partition)),
            ("offset", JSONValue(new)), ("before", JSONValue(old)),
            ("replayed", JSONValue(replayed)), ("skipped", JSONValue(skipped)),
        ])
    }
}
