import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace group describe`: shows a group's offsets, lag, members and assignments.
struct GroupDescribeCommand: AsyncParsableCommand {
    private static let interval = Duration.seconds(1)

    static let configuration = CommandConfiguration(
        commandName: "describe",
        abstract: "Show a group's offsets, lag, members and assignments.",
        discussion: """
            OFFSET is the committed offset, the next record that the group consumes, and TIMESTAMP is that record's \
            timestamp. LAG is the number of unconsumed records, and TIME LAG is the age of the oldest one.

            For a share group, the command shows each partition's unfinished records: those that the group has read, \
            but not yet accepted or discarded. It also shows which consumer (WORKER) has acquired which records. A \
            record is delayed until the time in its deliver-after header, or until its redelivery delay has passed. \
            A partition is blocked if the group can't make progress in it.
            """)

    @Argument(help: "The group ID.")
    var group: String

    @Flag(help: "Refresh every second until Ctrl-C. Requires a terminal.")
    var watch = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard output.output == .text || !watch else {
            throw ValidationError("--watch can't be used with --output json.")
        }
    }

    private func describe(by admin: Admin) async throws -> (json: JSONValue, lines: [String]) {
        try await admin.withGroup(group) {
            let description = try await admin.describeGroup(group)
            return (description.json, description.lines)
        } orShareGroup: {
            let description = try await admin.describeShareGroup(group)
            return (description.json, description.lines)
        }
    }

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            guard watch, Terminal.isInteractive else {
                let (json, lines) = try await describe(by: admin)
                return printResult(output.output, json: json, text: lines)
            }
            Terminal.open()
            defer { Terminal.close() }
            while true {
                let start = SystemClock.now
                var lines: [String]
                do {
                    lines = try await describe(by: admin).lines
                } catch let error as MillraceError {
                    lines = [error.text]
                }
                lines.insert(
                    "\(TimeFormat.timeOfDay(SystemClock.unixMilliseconds))    Ctrl-C to exit", at: 0
                )
                Terminal.draw(lines)
                try await Task.sleep(for: start + Self.interval - SystemClock.now)
            }
        }
    }
}

extension GroupDescription {
    /// The text output.
    var lines: [String] {
        let count = summary.memberCount
        var first = "Group \(summary.name): \(summary.state.rawValue), "
        first += count == 0 ? "no members" : counted(count, "member")
        first += ", lag \(counted(lag, "record"))"
        if let lagTime, lagTime > .zero {
            first += ", time lag \(TimeFormat.age(lagTime.milliseconds))"
        }
        var second = summary.coordinator.map { "Coordinator: broker \($0), " } ?? ""
        second += "epoch \(epoch)"
        if !assignor.isEmpty { second += ", assignor \(assignor)" }
        var lines = [first, second]
        if !partitions.isEmpty { lines += [""] + partitionTable.lines }
        if !members.isEmpty { lines += [""] + memberTable.lines }
        let errors = partitions.compactMap { partition in
            partition.error.map { "The lag of \(partition.name) is unknown: \($0)" }
        }
        return errors.isEmpty ? lines : lines + [""] + errors
    }

    private var partitionTable: Table {
        var table = Table(
            "TOPIC", "PARTITION", "OFFSET", "TIMESTAMP", "LOG END", "LAG", "TIME LAG", "MEMBER")
        for partition in partitions {
            let wait = partition.lagTime.map { $0 > .zero ? TimeFormat.age($0.milliseconds) : "-" }
            table.add(
                partition.name.topic, "\(partition.name.partition)",
                partition.offset.map { "\($0)" } ?? "-",
                partition.nextTimestamp.map(TimeFormat.timestamp) ?? "-",
                partition.highWatermark.map { "\($0)" } ?? "-",
                partition.lag.map { "\($0)" } ?? "-", wait ?? "-", partition.memberID ?? "-")
        }
        return table
    }

    private var memberTable: Table {
        var table = Table("MEMBER", "INSTANCE", "CLIENT", "HOST", "EPOCH", "ASSIGNMENT", "TARGET")
        for member in members {
            let isReconciled = member.target == member.assigned
            table.add(
                member.id, member.instanceID ?? "-",
                member.clientID.isEmpty ? "-" : member.clientID,
                member.host, "\(member.epoch)",
                member.assigned.isEmpty ? "none" : member.assigned.summary,
                isReconciled ? "same" : member.target.isEmpty ? "none" : member.target.summary)
        }
        return table
    }

    /// The JSON output, which `group reset-offsets --from-file` also reads.
    var json: JSONValue {
        let members = members.map { member in
            JSONValue.object([
                ("memberId", .string(member.id)), ("instanceId", JSONValue(member.instanceID)),
                ("clientId", .string(member.clientID)), ("host", .string(member.host)),
                ("rack", JSONValue(member.rack)), ("epoch", JSONValue(member.epoch)),
                ("topics", .array(member.topics.map { .string($0) })),
                ("topicPattern", JSONValue(member.topicPattern)),
                ("assigned", .array(member.assigned.map(\.json))),
                ("target", .array(member.target.map(\.json))),
            ])
        }
        return .object(
            summary.fields + [
                ("epoch", JSONValue(epoch)), ("assignor", .string(assignor)),
                ("lag", JSONValue(lag)), ("lagMs", JSONValue(lagTime?.milliseconds)),
                ("members", .array(members)), ("partitions", .array(partitions.map(\.json))),
            ])
    }
}

extension GroupPartitionDescription {
    fileprivate var json: JSONValue {
        .object([
            ("topic", .string(name.topic)), ("partition", JSONValue(name.partition)),
            ("offset", JSONValue(offset)), ("timestamp", JSONValue(nextTimestamp)),
            ("lag", JSONValue(lag)), ("lagMs", JSONValue(lagTime?.milliseconds)),
            ("logStartOffset", JSONValue(logStartOffset)),
            ("highWatermark", JSONValue(highWatermark)), ("memberId", JSONValue(memberID)),
            ("metadata", .string(metadata)), ("committedAt", JSONValue(committedAt)),
            ("error", JSONValue(error)),
        ])
    }
}
