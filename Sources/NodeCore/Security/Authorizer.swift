package import Access
package import Configuration
package import Essentials
import Groups
import HashTreeCollections
package import Logging
package import Metadata
import Synchronization

/// Decides, for every service of a node, whether a caller may do something; usable on any thread.
///
/// The node that a client has called decides. What it passes on to others it asks for as a node, which may do everything.
package final class Authorizer: Sendable {
    package let mode: NodeConfiguration.Authorization
    let policy: AccessPolicy
    package let audit: AuditLog
    // A lock, because the control loop replaces the value that all loops read.
    private let published = Mutex<AccessImage?>(nil)
    private let changeCount = Atomic(0)

    /// With the default configuration everybody may do everything.
    package init(_ configuration: NodeConfiguration = .defaults, logger: Logger = Logger(label: "access")) {
        mode = configuration.authorization
        policy = AccessPolicy(
            superUsers: configuration.superUsers, allowsUnprotected: configuration.allowsUnprotected
        )
        audit = AuditLog(logger: logger.of(.audit), file: AuditFile(configuration))
    }

    /// Users, rules and quotas; `nil` until this node has caught up with the metadata after its start.
    ///
    /// Older ones would let in who was removed, and refuse newer users with errors that clients take for final.
    var image: AccessImage? { published.withLock { $0 } }

    /// Increases whenever an earlier decision may have become wrong; constant unless ACLs are enforced.
    ///
    /// It increases after the image has changed, so it must be read before a decision is made.
    package var version: Int { changeCount.load(ordering: .acquiring) }

    /// Publishes the newest image; on the control loop.
    package func follow(_ image: AccessImage) {
        guard image != self.image else { return }
        published.withLock { $0 = image }
        if mode == .enforce { changeCount.add(1, ordering: .releasing) }
    }

    /// Whether requests can be decided yet.
    package var isReady: Bool { mode != .enforce || image != nil }

    package static let notReady = Failure(
        status: .unavailable, code: .brokerNotAvailable,
        "this node has just started, and does not know its users and rules yet; try again in a moment",
        isUnprocessed: true)

    /// Checks a permission, and records it in the caller's `Grants`.
    ///
    /// - Parameter isNamed: the caller has sent the resource's name. Otherwise the error contains the name only if
    ///   the caller may describe the resource (X8).
    /// - Throws: the resource's `…_AUTHORIZATION_FAILED`, which the audit log is told of.
    package func require(
        _ operation: AccessOperation, _ resource: AccessResource, isNamed: Bool = true,
        of caller: Caller
    ) throws(Failure) {
        // Revocation of credentials and the audit log work without ACLs, too.
        guard mode != .off || caller.grants != nil || audit.file != nil else { return }
        try require(.operation(operation, resource), isNamed: isNamed, of: caller)
    }

    package func require(_ permission: Permission, isNamed: Bool, of caller: Caller) throws(Failure) {
        let version = version
        switch permission {
        case .operation(let operation, let resource):
            if mode != .off {
                try check(operation, AccessRule.Scope(resource), isNamed: isNamed, of: caller)
            }
            switch operation {
            case .create, .delete, .alter, .alterConfigs: audit.file?.noteAdministrator(caller)
            default: break
            }
        case .subscription(let pattern):
            if mode != .off { try check(pattern: pattern, of: caller) }
        }
        guard !caller.isNode, let grants = caller.grants as? Grants else { return }
        if permission.isForChange { grants.markAsChange() }
        if mode == .enforce { grants.record(permission, at: version) }
    }

    /// Authorizes an operation on a topic and looks the topic up; returns `nil` if it does not exist.
    package func topic(
        _ reference: TopicReference, in image: MetadataImage, for operation: AccessOperation,
        of caller: Caller
    ) throws(Failure) -> TopicImage? {
        guard reference.id != .zero else {
            try require(operation, .topic(reference.name), of: caller)
            return image.topic(named: reference.name)
        }
        guard let topic = image.topics[reference.id] else { return nil }
        try require(operation, .topic(topic.name), isNamed: false, of: caller)
        return topic
    }

    /// For lists, which leave out what the caller may not see: nothing is logged.
    package func allows(_ operation: AccessOperation, _ resource: AccessResource, to caller: Caller) -> Bool
    {
        mode != .enforce || rulesAllow(operation, resource, to: caller)
    }

    /// A topic may be made by a rule about it, or by one about the cluster.
    ///
    /// An internal topic keeps for good the shape in which it is made, so only an operator may make one.
    func requireCreation(ofTopic name: String, of caller: Caller) throws(Failure) {
        if InternalTopics.contains(name) { try require(.alter, .cluster, of: caller) }
        try require(
            .create, rulesAllow(.create, .cluster, to: caller) ? .cluster : .topic(name), of: caller
        )
    }

    /// A producer id is for whoever may write some topic (KIP-679).
    package func requireProducerID(of caller: Caller) throws(Failure) {
        if let image, image.rules.letsWrite(image.principals(of: caller.principal.name)) { return }
        if !policy.allowsUnprotected { try require(.idempotentWrite, .cluster, of: caller) }
    }

    /// A member learns the names of the topics that it is given, also of those that are made later.
    ///
    /// So a pattern needs a rule about all names that begin as it does, and no narrower rule may hide one of them.
    private func check(pattern: String, of caller: Caller) throws(Failure) {
        let expression = try TopicPattern(pattern)
        let prefix = expression.commonPrefix
        let scope = AccessRule.Scope(
            .topic(prefix.isEmpty ? "*" : prefix), isPrefix: !prefix.isEmpty)
        try check(.describe, scope, isNamed: true, of: caller)
        guard !caller.isNode, let image else { return }
        let hiding = policy.denial(
            of: .describe, onTopicsUnder: prefix, user: caller.principal.name, host: caller.host,
            in: image, where: { !InternalTopics.contains($0) && expression.matches($0) })
        guard let hiding else { return }
        // The caller is not told the name, which is what the rule hides.
        let denied =
            "\(caller.principal) may not describe all topics that '\(pattern.shortened)' can match"
        try refuse(caller, .describe, scope.resource, denied, hiding, redacted: denied)
    }

    private func check(
        _ operation: AccessOperation, _ scope: AccessRule.Scope, isNamed: Bool, of caller: Caller
    ) throws(Failure) {
        guard let verdict = verdict(operation, scope, caller) else {
            if mode == .enforce { throw Self.notReady }
            return
        }
        if verdict.allows { return }
        let denied =
            "\(caller.principal) may not \(operation.name) \(scope.resource)"
            + (scope.isPrefix ? " and all that begin so" : "")
        let kind = scope.resource.kind
        let isHidden =
            !isNamed && kind != .cluster && !rulesAllow(.describe, scope.resource, to: caller)
        try refuse(
            caller, operation, scope.resource, denied, verdict,
            redacted: isHidden
                ? "\(caller.principal) may not \(operation.name) a \(kind.name) that this request involves"
                : nil)
    }

    /// Tells the audit log of a denial, and throws it if rules are enforced.
    ///
    /// - Parameter redacted: what the caller is told in place of `denied` and the verdict, if those have a hidden name.
    private func refuse(
        _ caller: Caller, _ operation: AccessOperation, _ resource: AccessResource,
        _ denied: String, _ verdict: AccessPolicy.Verdict, redacted: String? = nil
    ) throws(Failure) {
        // The audit log keeps the caller for longer than the request lasts.
        let caller = caller.withoutGrants
        audit.refused(
            caller, mode == .enforce ? "denied" : "would be denied", "\(denied): \(verdict.reason)",
            operation: operation.name, resource: resource)
        guard mode == .enforce else { return }
        throw Failure(
            resource.kind.denial,
            redacted == nil && rulesAllow(.describe, .cluster, to: caller)
                ? "\(denied): \(verdict.reason)"
                : "\(redacted ?? denied); ask an operator, who finds the missing rule in the audit log"
        )
    }

    private func rulesAllow(
        _ operation: AccessOperation, _ resource: AccessResource, to caller: Caller
    ) -> Bool {
        verdict(operation, AccessRule.Scope(resource), caller)?.allows ?? false
    }

    /// `nil` while the rules are not known.
    private func verdict(
        _ operation: AccessOperation, _ scope: AccessRule.Scope, _ caller: Caller
    ) -> AccessPolicy.Verdict? {
        let user = caller.principal.name
        if caller.isNode || policy.superUsers.contains(user) { return .superUser }
        return image.map { policy.decide(operation, scope, user: user, host: caller.host, in: $0) }
    }
}

/// A topic as a request refers to it: by its id, unless that is zero.
package struct TopicReference: Hashable, Sendable {
    package var name = ""
    package var id = TopicID.zero

    package init(name: String = "", id: TopicID = TopicID.zero) {
        self.name = name
        self.id = id
    }
}
