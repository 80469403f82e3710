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
    package struct Refusal: Sendable {
        /// Milliseconds since the Unix epoch.
        package var timestamp: Int64
        package var caller: Caller
        package var event: String
        package var reason: String
    }

    private struct Interval {
        var end = MonotonicTime.zero
        /// The reasons that were logged, by host.
        var told: [String: Set<String>] = [:]
        var leftOut = 0
    }

    private static let interval = Duration.seconds(10)
    private static let maxHosts = 200
    private static let maxLinesOfHost = 100
    private static let maxKept = 100
    /// A reason may contain caller-supplied names of any length.
    private static let maxKeptBytes = 2_000

    /// `nil` unless `audit.log.file` is set.
    package let file: AuditFile?
    private let logger: Logger
    // A lock, because requests are denied on all event loops.
    private let current = Mutex(Interval())
    private let kept = Mutex<[Refusal]>([])

    init(logger: Logger, file: AuditFile? = nil) {
        self.logger = logger
        self.file = file
    }

    /// Reports a denial; `event` is "denied", or "would be denied" where ACLs are not enforced.
    func refused(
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
        _ caller: Caller, by proof: String, as user: String? = nil, _ reason: String,
        event: String = "authentication failed"
    ) {
        file?.write(.authentication, .failure, of: caller) {
            ["method": proof, "user": user?.shortened, "reason": reason]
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
        let (isNew, leftOut) = current.withLock { current in
            let leftOut = now >= current.end ? current.leftOut : 0
            if now >= current.end { current = Interval(end: now + Self.interval) }
            let hasRoom = current.told[host].map { $0.count < Self.maxLinesOfHost }
            guard hasRoom ?? (current.told.count < Self.maxHosts) else {
                current.leftOut += 1
                return (false, leftOut)
            }
            return (current.told[host, default: []].insert(reason).inserted, leftOut)
        }
        if leftOut > 0 {
            logger.warning(
                "too many denials and authentication failures; some were not logged",
                metadata: ["suppressed": "\(leftOut)"])
        }
        guard isNew else { return }
        logger.warning("\(event)", metadata: Self.fields(caller, "reason", reason))
        let refusal = Refusal(
            timestamp: SystemClock.unixMilliseconds, caller: caller, event: event,
            reason: String(decoding: reason.utf8.prefix(Self.maxKeptBytes), as: UTF8.self))
        kept.withLock { $0 = [refusal] + $0.prefix(Self.maxKept - 1) }
    }

    /// The most recently logged denials, newest first.
    var recentRefusals: [Refusal] { kept.withLock { $0 } }

    func asked(_ caller: Caller, for change: String) {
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
    package var auditName: String { kind == .cluster ? kind.name : "\(kind.name):\(name.shortened)" }
}
