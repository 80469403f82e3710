import Access
package import Essentials
import Logging
import Synchronization

/// The part of a node's log that tells who was refused, and who has asked for changes of users, rules and quotas.
///
/// Clients try again and again, and hostile ones try anything: in each interval a refusal is logged once, and only
/// so many different ones of each host. With `audit.log.file`, every refusal is also written there.
package final class AuditLog: Sendable {
    /// A refusal that was logged.
    package struct Refusal: Sendable {
        /// In milliseconds since 1970.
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
    /// A reason may repeat names of any length that the caller has made up.
    private static let maxKeptBytes = 2_000

    /// `nil` unless `audit.log.file` is set.
    package let file: AuditFile?
    private let logger: Logger
    // A lock, because callers are refused on all event loops.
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
    ///   - proof: `password`, `token`, `certificate`, `node`, `tls` or `none`.
    ///   - user: the name that the client has claimed.
    package func authenticationFailed(
        _ caller: Caller, by proof: String, as user: String? = nil, _ reason: String,
        event: String = "not signed in"
    ) {
        file?.write(.authentication, .failure, of: caller) {
            ["proof": proof, "user": user?.shortened, "reason": reason]
        }
        log(caller, event, reason)
    }

    /// Reports a request without credentials to the file alone: browsers begin that way.
    package func credentialsMissing(_ caller: Caller, for operation: String) {
        file?.write(.authentication, .failure, of: caller) {
            [
                "proof": "none", "operation": operation,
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
            logger.warning("too many refusals to log them all", metadata: ["leftOut": "\(leftOut)"])
        }
        guard isNew else { return }
        logger.warning("\(event)", metadata: Self.fields(caller, "reason", reason))
        let refusal = Refusal(
            timestamp: SystemClock.unixMilliseconds, caller: caller, event: event,
            reason: String(decoding: reason.utf8.prefix(Self.maxKeptBytes), as: UTF8.self))
        kept.withLock { $0 = [refusal] + $0.prefix(Self.maxKept - 1) }
    }

    /// The last refusals that were logged, the newest first.
    var recentRefusals: [Refusal] { kept.withLock { $0 } }

    func asked(_ caller: Caller, for change: String) {
        logger.notice(
            "a change of access is asked for", metadata: Self.fields(caller, "change", change))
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
    /// As the audit log names it: `topic:orders`, or `cluster`.
    package var auditName: String { kind == .cluster ? kind.name : "\(kind.name):\(name.shortened)" }
}
