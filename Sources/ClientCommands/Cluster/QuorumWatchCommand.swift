import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace quorum watch`: shows a live view of the quorum.
struct QuorumWatchCommand: AsyncParsableCommand {
    private static let interval = Duration.milliseconds(500)
    /// The timeout of each refresh.
    private static let requestTimeout = Duration.seconds(2)

    static let configuration = CommandConfiguration(
        commandName: "watch",
        abstract: "Show a live view of the quorum's leader, epoch, log and replication lag.",
        discussion: """
            On a terminal, the view refreshes twice per second until Ctrl-C. Otherwise, or with --once, it is printed \
            once.
            """)

    @Flag(help: "Print the view once and exit.")
    var once = false

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard output.output == .text || once || !Terminal.isInteractive else {
            throw ValidationError(
                "--output json requires --once on a terminal; or use `millrace quorum status`.")
        }
    }

    func run() async throws {
        guard !once, Terminal.isInteractive else {
            let quorum = try await client.withClient {
                try await Admin(client: $0).describeQuorum()
            }
            var view = QuorumView()
            view.update(.success(quorum), now: SystemClock.unixMilliseconds)
            return printResult(
                output.output, json: quorum.json,
                text: view.lines(now: SystemClock.unixMilliseconds))
        }
        try await client.withClient { client in
            let admin = Admin(client: client)
            var view = QuorumView()
            Terminal.open()
            defer { Terminal.close() }
            while true {
                let start = SystemClock.now
                do throws(MillraceError) {
                    let quorum = try await admin.describeQuorum(timeout: Self.requestTimeout)
                    view.update(.success(quorum), now: SystemClock.unixMilliseconds)
                } catch {
                    view.update(.failure(error), now: SystemClock.unixMilliseconds)
                }
                Terminal.draw(view.lines(now: SystemClock.unixMilliseconds, isLive: true))
                try await Task.sleep(
                    for: start + Self.interval - SystemClock.now, tolerance: .zero)
            }
        }
    }
}

/// The state of `quorum watch`: the latest response and recent events.
struct QuorumView {
    private static let eventLimit = 8
    private var quorum: QuorumDescription?
    /// The time of the last successful response, in milliseconds since the Unix epoch.
    private var lastResponseAt: Int64?
    /// The error of the latest request, if it failed.
    private var failure: MillraceError?
    /// Oldest first.
    private var events: [String] = []

    mutating func update(_ result: Result<QuorumDescription, MillraceError>, now: Int64) {
        switch result {
        case .success(let new):
            if failure != nil { addEvent("the quorum is responding again", now) }
            failure = nil
            if let quorum { addChangeEvents(from: quorum, to: new, now) }
            quorum = new
            lastResponseAt = now
        case .failure(let error):
            if failure == nil { addEvent("request failed: \(error.code)", now) }
            failure = error
        }
    }

    private mutating func addChangeEvents(
        from old: QuorumDescription, to new: QuorumDescription, _ now: Int64
    ) {
        let leader = { (id: Int32?) in id.map { "\($0)" } ?? "none" }
        if old.leaderID != new.leaderID || old.leaderEpoch != new.leaderEpoch {
            addEvent(
                "leader \(leader(old.leaderID)) in epoch \(old.leaderEpoch) → "
                    + "\(leader(new.leaderID)) in epoch \(new.leaderEpoch)", now)
        }
        let (before, after) = (Set(old.voters.map(\.id)), Set(new.voters.map(\.id)))
        for id in after.subtracting(before).sorted() { addEvent("\(id) became a voter", now) }
        for id in before.subtracting(after).sorted() { addEvent("\(id) is no longer a voter", now) }
        if let snapshot = new.snapshot, snapshot != old.snapshot {
            addEvent("snapshot \(snapshot.text)", now)
        }
    }

    private mutating func addEvent(_ event: String, _ now: Int64) {
        events.append("\(TimeFormat.timeOfDay(now))  \(event)")
        if events.count > Self.eventLimit { events.removeFirst() }
    }

    func lines(now: Int64, isLive: Bool = false) -> [String] {
        var lines: [String] = []
        if let quorum {
            let leader = quorum.leaderID.map { "\($0)" } ?? "none"
            lines = [
                "Cluster \(quorum.clusterID)    \(TimeFormat.timeOfDay(now))"
                    + (isLive ? "    Ctrl-C to exit" : ""),
                "",
                "Leader           \(leader), epoch \(quorum.leaderEpoch)",
                "High watermark   \(quorum.highWatermark)",
                "Log              \(quorum.logText)",
                "Latest snapshot  \(quorum.snapshot?.text ?? "none")",
                "",
            ]
            lines += replicaLines(of: quorum, now: now)
        } else {
            lines = ["Waiting for the quorum    \(TimeFormat.timeOfDay(now))    Ctrl-C to exit"]
        }
        if let failure {
            let since =
                lastResponseAt.map { "No response for \(TimeFormat.age(now - $0))" }
                ?? "No response"
            lines += ["", "\(since): \(failure.text)"]
            if quorum != nil { lines.append("The data above may be stale.") }
        }
        if !events.isEmpty { lines += [""] + events }
        return lines
    }

    private func replicaLines(of quorum: QuorumDescription, now: Int64) -> [String] {
        var table = Table(
            "NODE", "ROLE", "LOG END", "LAG", "LAST FETCH", "LAG (LOG SCALE)")
        let voters = quorum.voters.sorted { $0.id < $1.id }
        for (replica, role) in voters.map({ ($0, "voter") })
            + quorum.observers.sorted(by: { $0.id < $1.id }).map({ ($0, "observer") })
        {
            let isLeader = replica.id == quorum.leaderID && role == "voter"
            table.add(
                "\(replica.id)", isLeader ? "leader" : role,
                replica.logEndOffset.map { "\($0)" } ?? "-", replica.lag.map { "\($0)" } ?? "-",
                isLeader
                    ? "" : replica.lastFetchTimestamp.map { TimeFormat.age(now - $0) } ?? "never",
                Self.lagBar(isLeader ? 0 : replica.lag))
        }
        return table.lines
    }

    /// Returns a logarithmic bar: one cell for a lag of 1, and one more for each doubling.
    static func lagBar(_ lag: Int64?) -> String {
        guard let lag else { return "no contact" }
        guard lag > 0 else { return "·" }
        return String(repeating: "█", count: Int64.bitWidth - lag.leadingZeroBitCount)
    }
}
