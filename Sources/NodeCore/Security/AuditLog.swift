import Access
package import Essentials
import Logging
import Synchronization

/// Logs authentication failures, denials, and requests to change users, ACLs and quotas.
///
/// Clients retry, so each interval logs a reason once per host, and a limited number of distinct reasons. With
/// `audit.log.file`, every failure and denial is also written to that file.
package final class AuditLog: Sendable {
    /// A logged denial or authentication failure.
    package struct Denial: Sendable {
        /// Milliseconds since the Unix epoch.
        package var timestamp: Int64
        package var caller: Caller
        package var event: String
        package var reason: String
    }

    private struct Interval {
        var end = MonotonicTime.zero
        /// The reasons that were logged, by host.
        var loggedReasons: [String: Set<String>] = [:]
        var suppressed = 0
    }

    private static let interval = Duration.seconds(10)
    private static let maxHosts = 200
    private static let maxLinesPerHost = 100
    private static let maxRecent = 100
    /// A reason may contain caller-supplied names of any length.
    private static let maxReasonBytes = 2_000

    /// `nil` unless `audit.log.file` is set.
    package let file: AuditFile?
    private let logger: Logger
    // A lock, because requests are denied on all event loops.
    private let currentInterval = Mutex(Interval())
    private let recentDenialBuffer = Mutex<[Denial]>([])

    init(logger: Logger, file: AuditFile? = nil) {
        self.logger = logger
        self.file = file
    }

    /// Reports a denial; `event` is "denied", or "would be denied" where ACLs are not enforced.
    func denied(
        _ caller: Caller, _ event: String, _ reason: String, operation: String? = nil,
        resource: AccessResource? = nil
    ) {
        file?.write(.authorization, event == "denied" ? .denied : .unenforced, of: caller) {
            ["operation": operation, "resource": resource?.auditName, "reason": reason]
        }
        log(caller, event, reason)
    }

    /// - Parameters:
    ///   - method: `password`, `token`, `certificate`, `node`, `tls` or `none`.
    ///   - user: the user name that the client claimed.
    package func authenticationFailed(
        _ caller: Caller, by method: String, as user: String? = nil, _ reason: String,
        event: String = "authentication failed"
    ) {
        file?.write(.authentication, .failure, of: caller) {
            ["method": method, "user": user?.truncated, "reason": reason]
        }
        log(caller, event, reason)
    }

    /// Records a request without credentials in the file only, because every browser starts with one.
    package func credentialsMissing(_ caller: Caller, for operation: String) {
        file?.write(.authentication, .failure, of: caller) {
            [
                "method": "none", "operation": operation,
                "reason": "the listener requires credentials",
            ]
        }
    }

    private func log(_ caller: Caller, _ event: String, _ reason: String) {
        let (now, host) = (SystemClock.now, caller.host)
        let (isNew, suppressed) = currentInterval.withLock { currentInterval in
            let suppressed = now >= currentInterval.end ? currentInterval.suppressed : 0
            if now >= currentInterval.end { currentInterval = Interval(end: now + Self.interval) }
            let isBelowLimit = currentInterval.loggedReasons[host].map {
                $0.count < Self.maxLinesPerHost
            }
            guard isBelowLimit ?? (currentInterval.loggedReasons.count < Self.maxHosts) else {
                currentInterval.suppressed += 1
                return (false, suppressed)
            }
            return (
                currentInterval.loggedReasons[host, default: []].insert(reason).inserted, suppressed
            )
        }
        if suppressed > 0 {
            logger.warning(
                "too many denials and authentication failures; some were not logged",
                metadata: ["suppressed": "\(suppressed)"])
        }
        guard isNew else { return }
        logger.warning("\(event)", metadata: Self.fields(caller, "reason", reason))
        let denial = Denial(
            timestamp: SystemClock.unixMilliseconds, caller: caller, event: event,
            reason: String(decoding: reason.utf8.prefix(Self.maxReasonBytes), as: UTF8.self))
        recentDenialBuffer.withLock { $0 = [denial] + $0.prefix(Self.maxRecent - 1) }
    }

    /// The most recently logged denials, newest first.
    var recentDenials: [Denial] { recentDenialBuffer.withLock { $0 } }

    func changeRequested(_ caller: Caller, for change: String) {
        logger.notice(
            "access control change requested", metadata: Self.fields(caller, "change", change))
    }

    private static func fields(_ caller: Caller, _ name: String, _ text: String) -> Logger.Metadata
    {
        [
            "principal": "\(caller.principal)", "peer": "\(caller.address)",
            "listener": "\(caller.listener)", name: "\(text)",
        ]
    }
}

extension AccessResource {
    /// The resource's name in the audit log: `topic:orders` or `cluster`.
    package var auditName: String {
        kind == .cluster ? kind.name : "\(kind.name):\(name.truncated)"
    }
}
