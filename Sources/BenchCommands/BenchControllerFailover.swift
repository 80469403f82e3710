import CommandSupport
import Essentials
import Glibc
import Millrace

/// Repeatedly kills or pauses the active controller, and measures the time until a topic can be created.
struct BenchControllerFailover {
    /// The result of one run.
    struct Run {
        var failedController: Int32
        var time: Duration
        /// The active controller after the failover.
        var leader: Int32?
        var epoch: Int32
    }

    let admin: Admin
    let clusterJSON: String
    let fault: BenchFault
    let runs: Int
    /// The timeout of each step.
    let timeout: Duration

    func run() async throws -> [Run] {
        BenchFault.installInterruptHandler()
        let prefix = "bench-failover-\(UInt32.random(in: 0 ... .max))-"
        // Open the connections first, so that the runs do not measure connection setup.
        try await create(prefix + "before", within: timeout)
        try? await admin.deleteTopic(prefix + "before")
        var results: [Run] = []
        for number in 1...runs {
            let run = try await runOnce(prefix + "\(number)")
            results.append(run)
            if runs > 1, isatty(STDERR_FILENO) == 1 {
                printError(
                    "run \(number) of \(runs): sent \(fault.name) to controller \(run.failedController), topic created after "
                        + "\(rounded(run.time.inMilliseconds, 1)) ms")
            }
        }
        return results
    }

    private func runOnce(_ topic: String) async throws -> Run {
        let before = try await admin.describeQuorum()
        guard let failedController = before.leaderID else {
            throw CommandFailure("there is no active controller; see `millrace quorum status`")
        }
        let pid = try BenchCluster.read(clusterJSON).pid(of: "controller", id: failedController)
        let start = try fault.inject(pid)
        let created: Result<Void, any Error>
        do {
            created = .success(try await create(topic, within: timeout))
        } catch {
            created = .failure(error)
        }
        let time = SystemClock.now - start
        BenchFault.resumePaused()
        do {
            try created.get()
        } catch {
            throw CommandFailure(
                "topic creation did not succeed within \(timeout.components.seconds) s: \(error)")
        }
        let after = try? await admin.describeQuorum()
        try? await admin.deleteTopic(topic)
        // After a single run the process may stay down, so that its files can be inspected.
        if runs > 1 || fault == .pause { try await awaitCatchUp(of: failedController, killed: pid) }
        return Run(
            failedController: failedController, time: time, leader: after?.leaderID,
            epoch: after?.leaderEpoch ?? before.leaderEpoch)
    }

    /// Creates a topic as an application would, including the client library's retries.
    private func create(_ topic: String, within limit: Duration) async throws {
        _ = try await admin.createTopic(NewTopic(name: topic, partitions: 1), timeout: limit)
    }

    /// Waits until the failed controller is running again and has caught up with the leader.
    private func awaitCatchUp(of id: Int32, killed pid: pid_t) async throws {
        let end = SystemClock.now + timeout
        if fault != .pause {
            try await BenchCluster.awaitRestart(
                of: "controller", id: id, after: pid, in: clusterJSON, until: end)
        }
        let since = SystemClock.unixMilliseconds
        while SystemClock.now < end {
            let quorum = try? await admin.describeQuorum()
            let voter = quorum?.voters.first { $0.id == id }
            // Ignore fetches from before the process was stopped.
            if let quorum, quorum.leaderID != nil, let voter, voter.lag == 0,
                quorum.leaderID == id || voter.lastFetchTimestamp ?? 0 > since
            {
                return
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw CommandFailure(
            "controller \(id) did not catch up within \(timeout.components.seconds) s; see its log"
        )
    }
}

extension BenchControllerFailover {
    func report(_ results: [Run]) -> BenchReport {
        var report = BenchReport()
        report.add("signal", "Signal", fault.name)
        if results.count == 1, let run = results.first {
            report.add("killed", "Killed", "controller-\(run.failedController), active controller")
            report.add(
                "unavailableMs", "Topic created after", run.time.inMilliseconds, places: 1,
                unit: " ms")
            report.add("newLeader", "New active controller", Int(run.leader ?? -1))
            report.add("newEpoch", "New epoch", Int(run.epoch))
            return report
        }
        report.add(results.map(\.time), "Topic created after")
        return report
    }
}
