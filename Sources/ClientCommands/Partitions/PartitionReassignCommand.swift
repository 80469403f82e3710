import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace partition reassign`: moves partition replicas between brokers.
struct PartitionReassignCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "reassign",
        abstract: "Move partition replicas between brokers, without downtime.",
        discussion: """
            The command prints the plan, starts the reassignment, and waits for it to complete. New replicas are added \
            before old ones are removed, so the ISR does not shrink; leadership moves last. The reassignment runs in \
            the cluster: Ctrl-C only stops waiting, and --status shows the progress.

            Each broker copies a few partitions at a time, and slows down automatically when produce latency rises. \
            Use --throttle to set a fixed rate instead.

            --to and --plan pin their partitions: the automatic balancer and --rebalance do not move them until you \
            run --unpin. Pinning requires millrace.metadata.version 7; see `millrace cluster features`.

              millrace partition reassign orders:0-3 --to 4,5,6
              millrace partition reassign --drain 2 --throttle 50MB
              millrace partition reassign orders --replication-factor 3
              millrace partition reassign orders --unpin
            """)

    @Argument(help: TopicSelection.help)
    var partitions: [TopicSelection] = []

    @Option(
        help: ArgumentHelp(
            "Comma-separated target brokers for the given partitions, preferred leader first.",
            valueName: "broker,..."))
    var to: String?

    @Option(
        help: ArgumentHelp(
            "A reassignment JSON file, in Kafka's format or from --dry-run --output json.",
            valueName: "file"))
    var plan: String?

    @Option(
        parsing: .singleValue,
        help: ArgumentHelp(
            "Move all replicas off this broker, and assign it no new ones (repeatable).",
            valueName: "broker"))
    var drain: [Int32] = []

    @Option(help: "Change the replication factor of the given topics, or of all topics.")
    var replicationFactor: Int?

    @Flag(help: "Balance the number of replicas and leaders across brokers.")
    var rebalance = false

    @Flag(help: "Show the reassignments in progress.")
    var status = false

    @Flag(help: "Cancel reassignments in progress, and revert to the original replicas.")
    var cancel = false

    @Flag(
        help: "Unpin the given partitions, or all partitions, so that the balancer may move them.")
    var unpin = false

    @OptionGroup var dryRunOptions: DryRunOptions

    @Flag(help: "Start the reassignment and exit without waiting for it to complete.")
    var noWait = false

    @Option(
        help: ArgumentHelp(
            "Replication throttle per broker in bytes per second, such as 50MB. It remains set if you exit"
                + " before the reassignment completes. In-sync replicas are never throttled.",
            valueName: "bytes"))
    var throttle: ByteCount?

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        let actions = [
            to != nil, plan != nil, !drain.isEmpty, replicationFactor != nil, rebalance, status,
            cancel, unpin,
        ]
        guard actions.count(where: { $0 }) == 1 else {
            throw ValidationError(
                "Specify exactly one of --to, --plan, --drain, --replication-factor, --rebalance,"
                    + " --status, --cancel and --unpin.")
        }
        if throttle != nil, status || cancel || unpin {
            throw ValidationError(
                "--throttle can't be used with --status, --cancel or --unpin.")
        }
        if to != nil, partitions.isEmpty {
            throw ValidationError("--to requires partitions, for example: orders:0-3 --to 4,5,6")
        }
        if plan != nil || !drain.isEmpty || rebalance, !partitions.isEmpty {
            throw ValidationError(
                "Partitions can be specified only with --to, --status, --cancel and --unpin, and topics"
                    + " also with --replication-factor.")
        }
        if let to, Self.brokers(in: to) == nil {
            throw ValidationError("--to expects broker IDs, such as 4,5,6, not '\(to)'.")
        }
        if let replicationFactor {
            guard replicationFactor >= 1 else {
                throw ValidationError("--replication-factor must be at least 1.")
            }
            guard partitions.allSatisfy({ $0.partitions == nil }) else {
                throw ValidationError(
                    "--replication-factor applies to whole topics, not to partitions.")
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
            if cancel { return try await cancelReassignments(admin) }
            if unpin { return try await unpinPartitions(admin) }
            var plan = try await makePlan(admin)
            if !dryRunOptions.dryRun {
                try PartitionError.throwIfAny(
                    try await admin.reassignPartitions(plan.pinOnlyRequests))
            }
            guard !plan.moves.isEmpty else {
                return printResult(
                    output.output, json: plan.json, text: ["No partitions need to be moved."])
            }
            if output.output == .text || dryRunOptions.dryRun {
                printResult(output.output, json: plan.json, text: plan.lines)
            }
            if dryRunOptions.dryRun { return }
            if !drain.isEmpty {
                // Plan again after cordoning, to include replicas that were assigned to the broker since the first
                // plan.
                for broker in drain { try await admin.setCordoned(true, broker: broker) }
                plan = try await makePlan(admin)
            }
            guard let throttle else { return try await execute(plan, admin) }
            let previousThrottle = try await ReplicationThrottleConfig(by: admin)
            try await ReplicationThrottleConfig.set(throttle.bytes, by: admin)
            do {
                try await execute(plan, admin, restoring: previousThrottle)
            } catch {
                // The reassignment may have started despite the error, so report the throttle that remains set.
                let lines = (try? await ReplicationThrottleConfig(by: admin))?.lines ?? []
                for line in lines { printError(line) }
                throw error
            }
        }
    }

    /// - Parameter previousThrottle: The throttle to restore afterwards, if `throttle` replaced it.
    private func execute(
        _ plan: ReassignmentPlan, _ admin: Admin,
        restoring previousThrottle: ReplicationThrottleConfig? = nil
    ) async throws {
        let rejections = try await admin.reassignPartitions(
            plan.requests, pin: to != nil || self.plan != nil)
        let rejected = Set(rejections.map(\.partition))
        let started = plan.targets.filter { !rejected.contains($0.key) }
        let isDone = noWait || started.isEmpty ? false : try await wait(for: started, admin)
        let isInProgress = !isDone && !started.isEmpty
        if let throttle, !isInProgress {
            try await previousThrottle?.restore(ifStillSetTo: throttle.bytes, by: admin)
        }
        let limit = isInProgress ? try await ReplicationThrottleConfig(by: admin) : nil
        report(plan, rejections, isDone: isDone, limit)
        try PartitionError.throwIfAny(rejections)
    }

    // MARK: Planning

    private func makePlan(_ admin: Admin) async throws -> ReassignmentPlan {
        let placement = try await ClusterPlacement(by: admin)
        if let path = plan { return try placement.plan(try ReassignmentPlan.read(path)) }
        if let to, let brokers = Self.brokers(in: to) {
            var requests: [PartitionReassignment] = []
            for selection in partitions {
                requests += try await selection.resolve(by: admin).map {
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

    /// Prints the progress until the reassignment completes.
    ///
    /// - Returns: `false` if the user interrupts the wait, or another client changes the reassignment.
    private func wait(
        for targets: [Millrace.TopicPartition: [Int32]], _ admin: Admin
    ) async throws -> Bool {
        InterruptHandler.install()
        var rate = ReassignmentRateEstimator()
        var last = ""
        var idleRounds = 0
        while !InterruptHandler.isRequested {
            let progress = try await ReassignmentProgress(by: admin) { targets[$0] != nil }
            // The responding broker's metadata may not include the reassignment yet.
            let mismatched = progress.stableReplicas.filter { targets[$0.key] != $0.value }
            if progress.partitions.isEmpty {
                if mismatched.isEmpty { return true }
                idleRounds += 1
                if idleRounds > 10 { return false }
            } else {
                idleRounds = 0
            }
            rate.record(progress, at: SystemClock.now)
            let open = progress.partitions.count + mismatched.count
            let line = text(of: progress, rate, done: targets.count - open, of: targets.count)
            if line != last, output.output == .text { print(line) }
            last = line
            try await Task.sleep(for: .milliseconds(500))
        }
        return false
    }

    private func text(
        of progress: ReassignmentProgress, _ rate: ReassignmentRateEstimator, done: Int, of all: Int
    ) -> String {
        var text = "\(done) of \(all) partitions completed"
        if let left = rate.text { text += "; \(left)" }
        let awaited = Set(progress.partitions.flatMap(\.offlineTargets)).sorted().map { "\($0)" }
        if !awaited.isEmpty {
            text +=
                "; waiting for broker \(awaited.joined(separator: ", ")): start it, or use --cancel"
        }
        return text
    }

    /// - Parameter limit: The throttle that remains set while the reassignment is in progress.
    private func report(
        _ plan: ReassignmentPlan, _ rejections: [PartitionError], isDone: Bool,
        _ limit: ReplicationThrottleConfig?
    ) {
        let count = plan.moves.count - rejections.count
        var lines: [String] = []
        if isDone {
            lines = ["Reassignment of \(counted(count, "partition")) completed."]
        } else if count > 0 {
            lines = [
                "Reassignment of \(counted(count, "partition")) continues in the background; see `millrace partition"
                    + " reassign --status` and --cancel."
            ]
            lines += limit?.lines ?? []
        }
        if isDone, !drain.isEmpty, rejections.isEmpty {
            lines += drain.map {
                "Broker \($0) is empty and cordoned. To decommission it, stop it and run `millrace cluster"
                    + " unregister \($0)`. To keep it, run `millrace cluster uncordon \($0)`."
            }
        }
        printResult(
            output.output,
            json: .object([
                ("plan", plan.json), ("done", .bool(isDone)),
                ("throttle", JSONValue(limit?.bytesPerSecond)),
                ("rejected", .array(rejections.map(\.json))),
            ]), text: lines)
    }

    // MARK: Reassignments in progress

    private func showStatus(_ admin: Admin) async throws {
        var progress = try await ReassignmentProgress(by: admin, where: isSelected)
        var rate = ReassignmentRateEstimator()
        rate.record(progress, at: SystemClock.now)
        if progress.remainingBytes > 0 {
            // Estimating the rate needs a second sample.
            try await Task.sleep(for: .seconds(2))
            progress = try await ReassignmentProgress(by: admin, where: isSelected)
            rate.record(progress, at: SystemClock.now)
        }
        let limit = try await ReplicationThrottleConfig(by: admin)
        printResult(
            output.output,
            json: .object([
                ("partitions", progress.json), ("remaining", JSONValue(progress.remainingBytes)),
                ("bytesPerSecond", JSONValue(rate.bytesPerSecond)),
                ("secondsLeft", JSONValue(rate.timeLeft.map { $0.milliseconds / 1_000 })),
                ("throttle", JSONValue(limit.bytesPerSecond)),
            ]),
            text: (progress.partitions.isEmpty
                ? ["No reassignments are in progress."]
                : progress.table + [rate.text ?? "Nothing is left to copy"].map { $0 + "." })
                + limit.lines)
    }

    private func cancelReassignments(_ admin: Admin) async throws {
        let names = try await ReassignmentProgress(by: admin, where: isSelected).partitions.map(
            \.name)
        let rejections = dryRunOptions.dryRun ? [] : try await admin.cancelReassignments(of: names)
        // It is not an error if a reassignment completed in the meantime.
        let failures = rejections.filter { $0.error.code != "NO_REASSIGNMENT_IN_PROGRESS" }
        let cancelled = Set(names).subtracting(rejections.map(\.partition)).sorted()
        printResult(
            output.output,
            json: .object([
                ("cancelled", .array(cancelled.map { .string("\($0)") })),
                ("rejected", .array(failures.map(\.json))),
            ]),
            text: [
                names.isEmpty
                    ? "No reassignments are in progress."
                    : dryRunOptions.dryRun
                        ? "Would cancel the reassignment of \(counted(names.count, "partition")): \(names.summary)"
                        : "Cancelled the reassignment of \(counted(cancelled.count, "partition")): \(cancelled.summary)"
            ])
        try PartitionError.throwIfAny(failures)
    }

    private func unpinPartitions(_ admin: Admin) async throws {
        // This fails for a topic or partition that does not exist.
        for selection in partitions { _ = try await selection.resolve(by: admin) }
        let names = try await admin.listTopics().flatMap { topic in
            topic.partitions.filter(\.isPinned).map {
                Millrace.TopicPartition(topic: topic.name, partition: $0.partition)
            }
        }.filter(isSelected)
        let rejections = dryRunOptions.dryRun ? [] : try await admin.unpinPartitions(names)
        let unpinned = Set(names).subtracting(rejections.map(\.partition)).sorted()
        let verb = dryRunOptions.dryRun ? "Would unpin" : "Unpinned"
        printResult(
            output.output,
            json: .object([
                ("unpinned", .array(unpinned.map { .string("\($0)") })),
                ("rejected", .array(rejections.map(\.json))),
            ]),
            text: [
                names.isEmpty
                    ? "No matching partitions are pinned."
                    : "\(verb) \(counted(unpinned.count, "partition")): \(unpinned.summary)"
            ])
        try PartitionError.throwIfAny(rejections)
    }

    private func isSelected(_ name: Millrace.TopicPartition) -> Bool {
        partitions.isEmpty || partitions.contains { $0.contains(name) }
    }
}
