import Essentials
import Glibc
import Millrace
import Storage
import Synchronization

/// What has become of the records of a bulk sender.
final class DeliveryCount: Sendable {
    private struct State {
        var acknowledged = 0
        var failed = 0
        var unknown = 0
        var firstError: MillraceError?
    }

    // A lock, because reports come from the client's loop, once a batch.
    private let state = Mutex(State())

    var acknowledged: Int { state.withLock { $0.acknowledged } }
    var failed: Int { state.withLock { $0.failed } }
    /// Those among the failed that may have been appended all the same.
    var unknown: Int { state.withLock { $0.unknown } }
    var firstError: MillraceError? { state.withLock { $0.firstError } }

    func add(_ report: DeliveryReport) {
        state.withLock { state in
            switch report.result {
            case .success:
                state.acknowledged += report.recordCount
            case .failure(let error):
                state.failed += report.recordCount
                if error.isOutcomeUnknown { state.unknown += report.recordCount }
                if state.firstError == nil { state.firstError = error }
            }
        }
    }
}

/// How far a `produce` has come, and its report in the end.
final class ProduceProgress: Sendable {
    let count = DeliveryCount()
    private let sent = Atomic<Int>(0)
    private let bytes = Atomic<Int>(0)
    private let start = SystemClock.now
    private let hasReported = Atomic<Bool>(false)
    /// Whether an acknowledgement means that a record was stored.
    private let isAcknowledged: Bool
    /// What a record is in the input, such as a line.
    private let unit: String
    /// The first of the records with a `completion` that failed, and why.
    private let firstFailure = Mutex<(number: Int, error: MillraceError)?>(nil)
    /// Whether progress is shown: standard error is a terminal, and the input is not typed at it.
    private let showsLine = isatty(STDERR_FILENO) == 1 && isatty(STDIN_FILENO) == 0

    init(_ acks: Acks, unit: String) {
        isAcknowledged = acks != .none
        self.unit = unit
    }

    var lines: Int { sent.load(ordering: .relaxed) }

    /// The part of the input that comes next, for an error message.
    var next: String { "\(unit) \(lines + 1)" }

    /// For the record that comes next: remembers which it was if it fails.
    func completion() -> @Sendable (Result<RecordMetadata, MillraceError>) -> Void {
        let number = lines + 1
        return { [self] result in
            guard case .failure(let error) = result else { return }
            firstFailure.withLock { if $0 == nil { $0 = (number, error) } }
        }
    }

    /// Why the first record failed that was sent and not acknowledged.
    var deliveryFailure: String? {
        if let (number, error) = firstFailure.withLock({ $0 }) {
            return "\(unit) \(number): \(error.text)"
        }
        return count.firstError?.text
    }

    /// Takes note of a line that the producer has taken.
    func add(bytes count: Int) {
        sent.add(1, ordering: .relaxed)
        bytes.add(count, ordering: .relaxed)
    }

    /// Says on standard error what has become of the records; only the first call says anything.
    func report(_ failure: String? = nil) {
        guard !hasReported.exchange(true, ordering: .relaxed) else { return }
        if showsLine { show("") }
        let (sent, acknowledged) = (lines, count.acknowledged)
        let isStopped = Interruption.isRequested
        if failure == nil, acknowledged == sent {
            let rate = Rate(
                records: sent, bytes: bytes.load(ordering: .relaxed), time: SystemClock.now - start)
            return printError(
                "\(counted(sent, "record")) \(isAcknowledged ? "acknowledged" : "sent"), \(rate)"
                    + (isStopped ? "; stopped before the end of the input" : ""))
        }
        let waiting = sent - acknowledged - count.failed
        let unknown = count.unknown + waiting
        let reason = failure ?? (isStopped ? "stopped" : "not every record was acknowledged")
        printError(
            "millrace: \(reason)\n\(acknowledged) of \(sent) records acknowledged, "
                + "\(sent - acknowledged) not"
                + (unknown > 0 ? " (\(unknown) of them may have been appended all the same)" : "")
                + "; reading stopped after \(unit) \(sent)")
    }

    /// Replaces the line of progress; what others write next begins at its start.
    private func show(_ text: String) {
        _ = writeAll(Array("\r\u{1b}[K\(text)\r".utf8), to: STDERR_FILENO)
    }

    private var line: String {
        let (sent, acknowledged, failed) = (lines, count.acknowledged, count.failed)
        let rate = Rate(
            records: acknowledged, bytes: bytes.load(ordering: .relaxed),
            time: SystemClock.now - start)
        return "\(sent) records sent, \(acknowledged) acknowledged, \(failed) failed, "
            + "\(rounded(rate.recordsPerSecond, 0)) records/s"
    }

    /// Until the report, tells `notice` whenever records are under way and no answer comes, and shows the
    /// progress on a terminal.
    ///
    /// This has a thread of its own, because waiting for input blocks one of the few threads that run tasks.
    func watch(_ notice: WaitingNotice) {
        SystemThread.detach(name: "progress") { [self] in
            var finished = -1
            while !hasReported.load(ordering: .relaxed) {
                usleep(500_000)
                let now = count.acknowledged + count.failed
                // A failure after which the client tries again is reported with its reason, which says more.
                if now == finished, now < lines, notice.reason == nil {
                    notice.retried(
                        MillraceError(
                            code: .requestTimedOut,
                            message: "records wait for their acknowledgement; the leader of their "
                                + "partition, or an in-sync replica, does not answer"))
                }
                finished = now
                if showsLine, notice.reason == nil, !hasReported.load(ordering: .relaxed) {
                    show(line)
                }
            }
        }
    }
}

/// How much in how long, for people.
struct Rate: CustomStringConvertible {
    let records: Int
    let bytes: Int
    let time: Duration

    var seconds: Double {
        let (seconds, attoseconds) = time.components
        return Double(seconds) + Double(attoseconds) / 1e18
    }

    /// 10^6 bytes a second.
    var megabytesPerSecond: Double { seconds > 0 ? Double(bytes) / 1e6 / seconds : 0 }
    var recordsPerSecond: Double { seconds > 0 ? Double(records) / seconds : 0 }

    var description: String {
        "\(byteText(Int64(bytes))) in \(rounded(seconds, 2)) s:"
            + " \(rounded(megabytesPerSecond, 1)) MB/s, \(rounded(recordsPerSecond, 0)) records/s"
    }
}
