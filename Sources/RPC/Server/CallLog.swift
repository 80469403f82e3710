package import Essentials
package import Logging
import Synchronization

/// Logs slow and failed calls, with their trace ids.
///
/// During an incident every call may be slow, so calls beyond `linesPerSecond` are only counted.
package final class CallLog: Sendable {
    private struct Second {
        var number: Int64 = 0
        var lines = 0
        /// The number of lines suppressed since the last logged one.
        var suppressed = 0
    }

    private static let linesPerSecond = 10

    private let logger: Logger
    private let slowNanoseconds: Atomic<Int64>
    // A lock, because calls end on all event loops; taken for slow and failed ones only.
    private let second = Mutex(Second())

    /// - Parameter slowTime: calls that take longer are logged.
    package init(slowTime: Duration, logger: Logger) {
        self.logger = logger
        slowNanoseconds = Atomic(slowTime.nanoseconds)
    }

    package func update(slowTime: Duration) {
        slowNanoseconds.store(slowTime.nanoseconds, ordering: .relaxed)
    }

    package func isSlow(nanoseconds: Int64) -> Bool {
        nanoseconds > slowNanoseconds.load(ordering: .relaxed)
    }

    package func logSlowCall(
        _ method: String, nanoseconds: Int64, caller: Caller, trace: TraceContext?
    ) {
        write(
            .warning, "slow request",
            Self.metadata(method, caller, trace).merging([
                "ms": "\(nanoseconds / 1_000_000)"
            ]) { $1 })
    }

    /// Logs a failed call; client errors and transient errors only at debug level, since the caller receives the
    /// reason.
    package func failed(
        _ method: @autoclosure () -> String, _ error: Failure, caller: Caller, trace: TraceContext?
    ) {
        let level: Logger.Level =
            switch error.status {
            case .internalError, .dataLoss, .unknown: .error
            default: .debug
            }
        guard logger.logLevel <= level else { return }
        write(
            level, "request failed",
            Self.metadata(method(), caller, trace).merging(["reason": "\(error)"]) { $1 })
    }

    private static func metadata(
        _ method: String, _ caller: Caller, _ trace: TraceContext?
    ) -> Logger.Metadata {
        var metadata: Logger.Metadata = ["method": "\(method)", "peer": "\(caller.address)"]
        if let client = caller.clientID {
            metadata["client"] = "\(String(decoding: client.utf8.prefix(256), as: UTF8.self))"
        }
        if let trace { metadata["trace"] = "\(trace.traceID)" }
        return metadata
    }

    private func write(_ level: Logger.Level, _ text: Logger.Message, _ metadata: Logger.Metadata) {
        let now = SystemClock.now.nanoseconds / 1_000_000_000
        let suppressed = second.withLock { second -> Int? in
            if second.number != now {
                second.number = now
                second.lines = 0
            }
            guard second.lines < Self.linesPerSecond else {
                second.suppressed += 1
                return nil
            }
            second.lines += 1
            defer { second.suppressed = 0 }
            return second.suppressed
        }
        guard let suppressed else { return }
        var metadata = metadata
        if suppressed > 0 { metadata["suppressed"] = "\(suppressed)" }
        logger.log(level: level, text, metadata: metadata)
    }
}
