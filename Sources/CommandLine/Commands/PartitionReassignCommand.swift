import ArgumentParser
import Essentials
import Millrace

/// `millrace partition reassign`: partitions get other brokers, while they are in use.
struct PartitionReassignCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "reassign",
        abstract: "Move partitions to other brokers, while they are in use.",
        discussion: """
            First it shows which partitions change and how many bytes are copied. Replicas are added before \
            others are removed, so that there are never fewer in sync than before; leaders move last. The cluster \
            does that by itself: Ctrl-C ends only the waiting, and --status shows the rest of the way.

            Each broker copies a few partitions at a time, and slows down when clients have to wait longer for what \
            they write. With --throttle it copies at that rate.

            --to and --plan pin their partitions: the balancer and --rebalance leave them alone until --release. \
            That needs metadata level 7; see `millrace cluster features`.

              millrace partition reassign orders:0-3 --to 4,5,6
              millrace partition reassign --drain 2 --throttle 50MB
              millrace partition reassign orders --replication-factor 3
              millrace partition reassign orders --release
            """)

    @Argument(help: TopicSelection.help)
    var partitions: [TopicSelection] = []

    @Option(
        help: ArgumentHelp(
            "The brokers that these partitions are to have, the preferred leader first.",
            valueName: "broker,..."))
    var to: String?

    @Option(
        help: ArgumentHelp(
            "A JSON file as Kafka's tools, or --dry-run --output json, write it.",
            valueName: "file"))
    var plan: String?

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp(
            "Take everything from this broker, and give it nothing new; repeatable.",
            valueName: "broker"))
    var drain: [Int32] = []

    @Option(help: "How many replicas these topics, or all, are to have.")
    var replicationFactor: Int?

    @Flag(help: "Even out how many replicas the brokers have and how many partitions they lead.")
    var rebalance = false

    @Flag(help: "Show what is under way.")
    var status = false

    @Flag(help: "Cancel the moves that are under way; the partitions keep their earlier brokers.")
    var cancel = false

    @Flag(help: "Unpin these partitions, or all, so that the balancer may move them again.")
    var release = false

    @OptionGroup var trial: DryRunOptions

    @Flag(help: "Begin, and don't wait for the end.")
    var noWait = false

    @Option(
        help: ArgumentHelp(
            "The most that each broker copies a second, such as 50MB, until this command ends. In-sync replicas are"
                + " never held back.", valueName: "bytes"))
    var throttle: ByteCount?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        let goals = [
            to != nil, plan != nil, !drain.isEmpty, replicationFactor != nil, rebalance, status,
            cancel, release,
        ]
        guard goals.count(where: { $0 }) == 1 else {
            throw ValidationError(
                "Say what to do, in one way: --to, --plan, --drain, --replication-factor, --rebalance,"
                    + " --status, --cancel or --release.")
        }
        if throttle != nil, status || cancel || release {
            throw ValidationError(
                "--throttle goes with a new move, not with --status, --cancel or --release.")
        }
        if to != nil, partitions.isEmpty {
            throw ValidationError("Name the partitions that go there, as in orders:0-3 --to 4,5,6.")
        }
        if plan != nil || !drain.isEmpty || rebalance, !partitions.isEmpty {
            throw ValidationError(
                "Partitions are named only with --to, --status, --cancel and --release, and topics"
                    + " with --replication-factor.")
        }
        if let to, Self.brokers(in: to) == nil {
            throw ValidationError("--to takes the ids of brokers, as in 4,5,6, not '\(to)'.")
        }
        if let replicationFactor {
            guard replicationFactor >= 1 else {
                throw ValidationError("--replication-factor must be at least 1.")
            }
            guard partitions.allSatisfy({ $0.partitions == nil }) else {
                throw ValidationError("--replication-factor is for whole topics.")
            }
        }
    }

    private static func brokers(in text: String) -> [Int32]? {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false)
        let ids = parts.compactMap { Int32($0) }
        return ids.count == parts.count && ids.allSatisfy { $0 >= 0 } ? ids : nil
    }

    func run() async throws {
        try await client.withClient { client in
            let admin = Admin(client: client)
            if status { return try await showStatus(admin) }
            if cancel { return try await end(admin) }
            if release { return try await unpin(admin) }
            var plan = try await makePlan(admin)
            if !trial.dryRun {
                try PartitionRefusal.report(try await admin.reassignPartitions(plan.unchanged))
            }
            guard !plan.moves.isEmpty else {
                return printResult(
                    output.output, json: plan.json, text: ["Nothing has to be moved."])
            }
            if output.output == .text || trial.dryRun {
                printResult(output.output, json: plan.json, text: plan.lines)
            }
            if trial.dryRun { return }
            if !drain.isEmpty {
                // A cordoned broker gets no new replicas. The second plan includes those that it got since the first.
                for broker in drain { try await admin.setCordoned(true, broker: broker) }
                plan = try await makePlan(admin)
            }
            guard let throttle else { return try await carryOut(plan, admin) }
            let before = try await CopyingLimit(by: admin)
            try await CopyingLimit.set(throttle.bytes, by: admin)
            do {
                try await carryOut(plan, admin, insteadOf: before)
            } catch {
                // The move may have begun despite the error, so the user is told of a limit that is still set.
                let lines = (try? await CopyingLimit(by: admin))?.lines ?? []
                for line in lines { printError(line) }
                throw error
            }
        }
    }

    /// - Parameter before: the limit that is to hold again in the end, if `throttle` has taken its place.
    private func carryOut(
        _ plan: ReassignmentPlan, _ admin: Admin, insteadOf before: CopyingLimit? = nil
    ) async throws {
        let refusals = try await admin.reassignPartitions(
            plan.requests, pin: to != nil || self.plan != nil)
        let refused = Set(refusals.map(\.partition))
        let begun = plan.targets.filter { !refused.contains($0.key) }
        let isDone = noWait || begun.isEmpty ? false : try await wait(for: begun, admin)
        let isUnderWay = !isDone && !begun.isEmpty
        if let throttle, !isUnderWay {
            try await before?.restore(insteadOf: throttle.bytes, by: admin)
        }
        let limit = isUnderWay ? try await CopyingLimit(by: admin) : nil
        report(plan, refusals, isDone: isDone, limit)
        try PartitionRefusal.report(refusals)
    }

    // MARK: The plan

    private func makePlan(_ admin: Admin) async throws -> ReassignmentPlan {
        let placement = try await ClusterPlacement(by: admin)
        if let path = plan { return try placement.plan(try ReassignmentPlan.read(path)) }
        if let to, let brokers = Self.brokers(in: to) {
            var requests: [PartitionReassignment] = []
            for selection in partitions {
                requests += try await selection.names(by: admin).map {
                    PartitionReassignment(
                        topic: $0.topic, partition: $0.partition, replicas: brokers)
                }
            }
            return try placement.plan(requests)
        }
        return try placement.plan(
            draining: drain, replicationFactor: replicationFactor, topics: partitions.map(\.topic))
    }

    // MARK: Waiting

    /// Shows how far it has come; `false` if the user does not want to wait for the end, or somebody has changed it.
    private func wait(
        for targets: [Millrace.TopicPartition: [Int32]], _ admin: Admin
    ) async throws -> Bool {
        Interruption.listen()
        var rate = CopyingRate()
        var last = ""
        var idleRounds = 0
        while !Interruption.isRequested {
            let progress = try await ReassignmentProgress(by: admin) { targets[$0] != nil }
            // The broker that answers may have yet to hear that it has begun.
            let strangers = progress.settled.filter { targets[$0.key] != $0.value }
            if progress.partitions.isEmpty {
                if strangers.isEmpty { return true }
                idleRounds += 1
                if idleRounds > 10 { return false }
            } else {
                idleRounds = 0
            }
            rate.note(progress, at: SystemClock.now)
            let open = progress.partitions.count + strangers.count
            let line = text(of: progress, rate, done: targets.count - open, of: targets.count)
            if line != last, output.output == .text { print(line) }
            last = line
            try await Task.sleep(for: .milliseconds(500))
        }
        return false
    }

    private func text(
        of progress: ReassignmentProgress, _ rate: CopyingRate, done: Int, of all: Int
    ) -> String {
        var text = "\(done) of \(all) partitions are done"
        if let left = rate.text { text += "; \(left)" }
        let awaited = Set(progress.partitions.flatMap(\.awaited)).sorted().map { "\($0)" }
        if !awaited.isEmpty {
            text +=
                "; waiting for broker \(awaited.joined(separator: ", ")): start it, or see --cancel"
        }
        return text
    }

    /// - Parameter limit: what stays in force, if anything is on the way.
    private func report(
        _ plan: ReassignmentPlan, _ refusals: [PartitionRefusal], isDone: Bool,
        _ limit: CopyingLimit?
    ) {
        let count = plan.moves.count - refusals.count
        var lines: [String] = []
        if isDone {
            lines = ["Done: \(counted(count, "partition")) moved."]
        } else if count > 0 {
            lines = [
                "\(counted(count, "partition")) on the way. The cluster goes on by itself; see `millrace partition"
                    + " reassign --status`, and --cancel."
            ]
            lines += limit?.lines ?? []
        }
        if isDone, !drain.isEmpty, refusals.isEmpty {
            lines += drain.map {
                "Broker \($0) is empty, and cordoned. To retire it, stop it and run `millrace cluster"
                    + " unregister \($0)`. To keep it, run `millrace cluster uncordon \($0)`."
            }
        }
        printResult(
            output.output,
            json: .object([
                ("plan", plan.json), ("done", .bool(isDone)),
                ("throttle", JSONValue(limit?.bytesPerSecond)),
                ("refused", .array(refusals.map(\.json))),
            ]), text: lines)
    }

    // MARK: What is under way

    private func showStatus(_ admin: Admin) async throws {
        var progress = try await ReassignmentProgress(by: admin, where: isNamed)
        var rate = CopyingRate()
        rate.note(progress, at: SystemClock.now)
        if progress.remaining > 0 {
            // How fast it goes shows only after a while.
            try await Task.sleep(for: .seconds(2))
            progress = try await ReassignmentProgress(by: admin, where: isNamed)
            rate.note(progress, at: SystemClock.now)
        }
        let limit = try await CopyingLimit(by: admin)
        printResult(
            output.output,
            json: .object([
                ("partitions", progress.json), ("remaining", JSONValue(progress.remaining)),
                ("bytesPerSecond", JSONValue(rate.bytesPerSecond)),
                ("secondsLeft", JSONValue(rate.timeLeft.map { $0.milliseconds / 1_000 })),
                ("throttle", JSONValue(limit.bytesPerSecond)),
            ]),
            text: (progress.partitions.isEmpty
                ? ["No partition is being reassigned."]
                : progress.table + [rate.text ?? "Nothing is left to copy"].map { $0 + "." })
                + limit.lines)
    }

    private func end(_ admin: Admin) async throws {
        let names = try await ReassignmentProgress(by: admin, where: isNamed).partitions.map(\.name)
        let refusals = trial.dryRun ? [] : try await admin.cancelReassignments(of: names)
        // A move that has completed meanwhile needs no cancelling.
        let failures = refusals.filter { $0.error.code != "NO_REASSIGNMENT_IN_PROGRESS" }
        let ended = Set(names).subtracting(refusals.map(\.partition)).sorted()
        printResult(
            output.output,
            json: .object([
                ("ended", .array(ended.map { .string("\($0)") })),
                ("refused", .array(failures.map(\.json))),
            ]),
            text: [
                names.isEmpty
                    ? "No partition is being reassigned."
                    : trial.dryRun
                        ? "\(counted(names.count, "partition")) would go back to the earlier brokers: \(names.summary)"
                        : "\(counted(ended.count, "partition")) went back to the earlier brokers: \(ended.summary)"
            ])
        try PartitionRefusal.report(failures)
    }

    private func unpin(_ admin: Admin) async throws {
        // This fails for a topic or partition that does not exist.
        for selection in partitions { _ = try await selection.names(by: admin) }
        let names = try await admin.listTopics().flatMap { topic in
            topic.partitions.filter(\.isPinned).map {
                Millrace.TopicPartition(topic: topic.name, partition: $0.partition)
            }
        }.filter(isNamed)
        let refusals = trial.dryRun ? [] : try await admin.releasePartitions(names)
        let released = Set(names).subtracting(refusals.map(\.partition)).sorted()
        let verb = trial.dryRun ? "Would release" : "Released"
        printResult(
            output.output,
            json: .object([
                ("released", .array(released.map { .string("\($0)") })),
                ("refused", .array(refusals.map(\.json))),
            ]),
            text: [
                names.isEmpty
                    ? "No such partition is pinned."
                    : "\(verb) \(counted(released.count, "partition")): \(released.summary)"
            ])
        try PartitionRefusal.report(refusals)
    }

    private func isNamed(_ name: Millrace.TopicPartition) -> Bool {
        partitions.isEmpty || partitions.contains { $0.contains(name) }
    }
}
