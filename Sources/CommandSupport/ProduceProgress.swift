import Essentials
import Glibc
package import Millrace
import Storage
import Synchronization

/// Counts the acknowledged and failed records of a producer.
package final class DeliveryCounter: Sendable {
    private struct State {
        var acknowledged = 0
        var failed = 0
        var outcomeUnknown = 0
        var firstError: MillraceError?
    }

    // Delivery reports arrive on the client's event loop, once per batch.
    private let state = Mutex(State())

    var acknowledged: Int { state.withLock { $0.acknowledged } }
    package var failed: Int { state.withLock { $0.failed } }
    /// The number of failed records that may nevertheless have been appended.
    var outcomeUnknown: Int { state.withLock { $0.outcomeUnknown } }
    package var firstError: MillraceError? { state.withLock { $0.firstError } }

    package func add(_ report: DeliveryReport) {
        state.withLock { state in
            switch report.result {
            case .success:
                state.acknowledged += report.recordCount
            case .failure(let error):
                state.failed += report.recordCount
                if error.isOutcomeUnknown { state.outcomeUnknown += report.recordCount }
                if state.firstError == nil { state.firstError = error }
            }
        }
    }

    package init() {}
}

/// Tracks the progress of `millrace produce`, and prints its final summary.
package final class ProduceProgress: Sendable {
    package let deliveries = DeliveryCounter()
    private let sent = Atomic<Int>(0)
    private let bytes = Atomic<Int>(0)
    private let start = SystemClock.now
    private let hasReported = Atomic<Bool>(false)
    /// Whether the brokers acknowledge records, which is false for `acks=0`.
    private let expectsAcks: Bool
    /// The input unit in messages: "line" or "file".
    private let unit: String
    /// The first failure among the records that were sent with a callback from `makeCompletion`.
    private let firstFailure = Mutex<(number: Int, error: MillraceError)?>(nil)
    /// Whether to show a progress line: standard error is a terminal, and standard input is not.
    private let showsProgress = isatty(STDERR_FILENO) == 1 && isatty(STDIN_FILENO) == 0

    package init(_ acks: Acks, unit: String) {
        expectsAcks = acks != .none
        self.unit = unit
    }

    var sentCount: Int { sent.load(ordering: .relaxed) }

    /// The position of the next record in the input, for error messages.
    package var nextPosition: String { "\(unit) \(sentCount + 1)" }

    /// Returns a callback for the next record that saves its position in the input if it fails.
    package func makeCompletion() -> @Sendable (Result<RecordMetadata, MillraceError>) -> Void {
        let number = sentCount + 1
        return { [self] result in
            guard case .failure(let error) = result else { return }
            firstFailure.withLock { if $0 == nil { $0 = (number, error) } }
        }
    }

    /// A description of the first delivery failure, if any.
    package var deliveryFailure: String? {
        if let (number, error) = firstFailure.withLock({ $0 }) {
            return "\(unit) \(number): \(error.text)"
        }
        return deliveries.firstError?.text
    }

    /// Counts a record that the producer has accepted.
    package func add(bytes count: Int) {
        sent.add(1, ordering: .relaxed)
        bytes.add(count, ordering: .relaxed)
    }

    /// Prints the summary to standard error; later calls do nothing.
    package func printSummary(_ failure: String? = nil) {
        guard !hasReported.exchange(true, ordering: .relaxed) else { return }
        if showsProgress { showProgressLine("") }
        let (sent, acknowledged) = (sentCount, deliveries.acknowledged)
        let isStopped = InterruptHandler.isRequested
        if failure == nil, acknowledged == sent {
            let rate = Throughput(
                records: sent, bytes: bytes.load(ordering: .relaxed), time: SystemClock.now - start)
            return printError(
                "\(counted(sent, "record")) \(expectsAcks ? "acknowledged" : "sent"), \(rate)"
                    + (isStopped ? "; stopped before the end of the input" : ""))
        }
        let waiting = sent - acknowledged - deliveries.failed
        let outcomeUnknown = deliveries.outcomeUnknown + waiting
        let reason = failure ?? (isStopped ? "stopped" : "not every record was acknowledged")
        printError(
            "millrace: \(reason)\n\(acknowledged) of \(sent) records acknowledged, "
                + "\(sent - acknowledged) unacknowledged"
                + (outcomeUnknown > 0
                    ? " (\(outcomeUnknown) of them may have been appended anyway)" : "")
                + "; reading stopped after \(unit) \(sent)")
    }

    /// Overwrites the progress line, and leaves the cursor at its start.
    private func showProgressLine(_ text: String) {
        _ = writeAll(Array("\r\u{1b}[K\(text)\r".utf8), to: STDERR_FILENO)
    }

    private var progressLine: String {
        let (sent, acknowledged, failed) = (sentCount, deliveries.acknowledged, deliveries.failed)
        let rate = Throughput(
            records: acknowledged, bytes: bytes.load(ordering: .relaxed),
            time: SystemClock.now - start)
        return "\(sent) records sent, \(acknowledged) acknowledged, \(failed) failed, "
            + "\(rounded(rate.recordsPerSecond, 0)) records/s"
    }

    /// Updates the progress line, and reports stalled acknowledgements to `notice`, until the summary is printed.
    ///
    /// This uses a dedicated thread, because waiting for input already blocks a thread of the cooperative pool.
    package func startMonitoring(_ notice: RetryNotice) {
        SystemThread.detach(name: "progress") { [self] in
            var finished = -1
            while !hasReported.load(ordering: .relaxed) {
                usleep(500_000)
                let now = deliveries.acknowledged + deliveries.failed
                // Prefer the reason of a recent retry, which is more specific.
                if now == finished, now < sentCount, notice.reason == nil {
                    notice.recordRetry(
                        MillraceError(
                            code: .requestTimedOut,
                            message: "waiting for acknowledgements; the partition leader or "
                                + "an in-sync replica is not responding"))
                }
                finished = now
                if showsProgress, notice.reason == nil, !hasReported.load(ordering: .relaxed) {
                    showProgressLine(progressLine)
                }
            }
        }
    }
}

/// The number of records and bytes transferred in a given time.
package struct Throughput: CustomStringConvertible {
    package let records: Int
    package let bytes: Int
    package let time: Duration

    package init(records: Int, bytes: Int, time: Duration) {
        self.records = records
        self.bytes = bytes
        self.time = time
    }

    package var seconds: Double {
        let (seconds, attoseconds) = time.components
        return Double(seconds) + Double(attoseconds) / 1e18
    }

    /// 1 MB is 10^6 bytes.
    package var megabytesPerSecond: Double { seconds > 0 ? Double(bytes) / 1e6 / seconds : 0 }
    package var recordsPerSecond: Double { seconds > 0 ? Double(records) / seconds : 0 }

    package var description: String {
        "\(byteText(Int64(bytes))) in \(rounded(seconds, 2)) s:"
            + " \(rounded(megabytesPerSecond, 1)) MB/s, \(rounded(recordsPerSecond, 0)) records/s"
    }
}
