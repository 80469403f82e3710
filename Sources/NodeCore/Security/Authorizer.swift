package import Access
package import Configuration
package import Essentials
import Groups
import HashTreeCollections
package import Logging
package import Metadata
import Synchronization

/// Authorizes requests for all services of a node; thread-safe.
///
/// X6: the node that the client called authorizes the request. It forwards requests as a node, which has all
/// permissions.
package final class Authorizer: Sendable {
    package let mode: NodeConfiguration.Authorization
    let policy: AccessPolicy
    let allowsTopicDeletion: Bool
    package let audit: AuditLog
    // A lock, because the control loop replaces the value that all loops read.
    private let publishedImage = Mutex<AccessImage?>(nil)
    private let changeCount = Atomic(0)

    /// The default configuration allows everything.
    package init(
        _ configuration: NodeConfiguration = .defaults, logger: Logger = Logger(label: "access")
    ) {
        mode = configuration.authorization
        allowsTopicDeletion = configuration.allowsTopicDeletion
        policy = AccessPolicy(
            superUsers: configuration.superUsers,
            allowsUnprotected: configuration.allowsEveryoneIfNoACLFound
        )
        audit = AuditLog(logger: logger.of(.audit), file: AuditFile(configuration))
    }

    /// The users, ACLs and quotas; `nil` until this node has caught up with the metadata after startup.
    ///
    /// A stale image would admit deleted users, and reject new ones with errors that clients do not retry.
    var image: AccessImage? { publishedImage.withLock { $0 } }

    /// Increases whenever an earlier decision may have become invalid; constant unless ACLs are enforced.
    ///
    /// It increases after the image changes, so read it before making a decision.
    package var version: Int { changeCount.load(ordering: .acquiring) }

    /// Publishes the latest image; called on the control loop.
    package func update(_ image: AccessImage) {
        guard image != self.image else { return }
        publishedImage.withLock { $0 = image }
        if mode == .enforce { changeCount.add(1, ordering: .releasing) }
    }

    package var isReady: Bool { mode != .enforce || image != nil }

    package static let notReady = Failure(
        status: .unavailable, code: .brokerNotAvailable,
        "this node is starting and has not loaded its users and ACLs yet; retry shortly",
        isUnprocessed: true)

    /// Checks a permission, and records it in the caller's `Grants`.
    ///
    /// - Parameter isNameInRequest: whether the caller sent the resource's name.
    /// - Throws: the resource's `…_AUTHORIZATION_FAILED`, which is also reported to the audit log.
    package func require(
        _ operation: AccessOperation, _ resource: AccessResource, isNameInRequest: Bool = true,
        of caller: Caller
    ) throws(Failure) {
        // Credential revocation and the audit log also work without ACLs.
        guard mode != .off || caller.grants != nil || audit.file != nil else { return }
        try require(.operation(operation, resource), isNameInRequest: isNameInRequest, of: caller)
    }

    package func require(_ permission: Permission, isNameInRequest: Bool, of caller: Caller)
        throws(Failure)
    {
        let version = version
        switch permission {
        case .operation(let operation, let resource):
            if mode != .off {
                try check(
                    operation, ACL.Scope(resource), isNameInRequest: isNameInRequest, of: caller)
            }
            switch operation {
            case .create, .delete, .alter, .alterConfigs: audit.file?.recordAdministrator(caller)
            default: break
            }
        case .subscription(let pattern):
            if mode != .off { try check(pattern: pattern, of: caller) }
        }
        guard !caller.isNode, let grants = caller.grants as? Grants else { return }
        if permission.isMutation { grants.markAsMutating() }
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
        try require(operation, .topic(topic.name), isNameInRequest: false, of: caller)
        return topic
    }

    /// Checks a permission without logging a denial, for filtering lists.
    package func allows(_ operation: AccessOperation, _ resource: AccessResource, to caller: Caller)
        -> Bool
    {
        mode != .enforce || aclsAllow(operation, resource, to: caller)
    }

    /// Requires Create on the topic or on the cluster.
    ///
    /// An internal topic also requires Alter on the cluster, because its layout is permanent.
    func requireCreation(ofTopic name: String, of caller: Caller) throws(Failure) {
        if InternalTopics.contains(name) { try require(.alter, .cluster, of: caller) }
        try require(
            .create, aclsAllow(.create, .cluster, to: caller) ? .cluster : .topic(name), of: caller
        )
    }

    /// Allows a producer ID to any caller that may write to some topic (KIP-679).
    package func requireProducerID(of caller: Caller) throws(Failure) {
        if let image, image.rules.allowsAnyWrite(image.principals(of: caller.principal.name)) {
            return
        }
        if !policy.allowsUnprotected { try require(.idempotentWrite, .cluster, of: caller) }
    }

    /// Requires Describe on all names with the pattern's prefix, and that no narrower ACL denies a matching topic.
    ///
    /// A member learns the names of its assigned topics, including those that are created later.
    private func check(pattern: String, of caller: Caller) throws(Failure) {
        let expression = try TopicPattern(pattern)
        let prefix = expression.commonPrefix
        let scope = ACL.Scope(
            .topic(prefix.isEmpty ? "*" : prefix), isPrefix: !prefix.isEmpty)
        try check(.describe, scope, isNameInRequest: true, of: caller)
        guard !caller.isNode, let image else { return }
        let narrowerDenial = policy.denial(
            of: .describe, onTopicsUnder: prefix, user: caller.principal.name, host: caller.host,
            in: image, where: { !InternalTopics.contains($0) && expression.matches($0) })
        guard let narrowerDenial else { return }
        // X8: the error omits the topic's name, which the ACL hides.
        let denied =
            "\(caller.principal) may not describe all topics that '\(pattern.truncated)' can match"
        try deny(caller, .describe, scope.resource, denied, narrowerDenial, redacted: denied)
    }

    private func check(
        _ operation: AccessOperation, _ scope: ACL.Scope, isNameInRequest: Bool, of caller: Caller
    ) throws(Failure) {
        guard let result = decision(operation, scope, caller) else {
            if mode == .enforce { throw Self.notReady }
            return
        }
        if result.allows { return }
        let denied =
            "\(caller.principal) may not \(operation.name) \(scope.resource)"
            + (scope.isPrefix ? " and all names with that prefix" : "")
        let kind = scope.resource.kind
        // X8: the error names a resource only if the caller sent the name or may describe the resource.
        let isHidden =
            !isNameInRequest && kind != .cluster
            && !aclsAllow(.describe, scope.resource, to: caller)
        try deny(
            caller, operation, scope.resource, denied, result,
            redacted: isHidden
                ? "\(caller.principal) may not \(operation.name) a \(kind.name) that this request involves"
                : nil)
    }

    /// Reports a denial to the audit log, and throws it if ACLs are enforced.
    ///
    /// - Parameter redacted: the message for the caller if `denied` or the decision contains a hidden name.
    private func deny(
        _ caller: Caller, _ operation: AccessOperation, _ resource: AccessResource,
        _ denied: String, _ decision: AccessPolicy.Decision, redacted: String? = nil
    ) throws(Failure) {
        // The audit log retains the caller beyond the end of the request.
        let caller = caller.withoutGrants
        audit.denied(
            caller, mode == .enforce ? "denied" : "would be denied",
            "\(denied): \(decision.reason)",
            operation: operation.name, resource: resource)
        guard mode == .enforce else { return }
        throw Failure(
            resource.kind.authorizationErrorCode,
            redacted == nil && aclsAllow(.describe, .cluster, to: caller)
                ? "\(denied): \(decision.reason)"
                : "\(redacted ?? denied); ask an operator to look up the missing ACL in the audit log"
        )
    }

    private func aclsAllow(
        _ operation: AccessOperation, _ resource: AccessResource, to caller: Caller
    ) -> Bool {
        decision(operation, ACL.Scope(resource), caller)?.allows ?? false
    }

    /// Returns `nil` until the ACLs are loaded.
    private func decision(
        _ operation: AccessOperation, _ scope: ACL.Scope, _ caller: Caller
    ) -> AccessPolicy.Decision? {
        let user = caller.principal.name
        if caller.isNode || policy.superUsers.contains(user) { return .superUser }
        return image.map { policy.decide(operation, scope, user: user, host: caller.host, in: $0) }
    }
}

/// A request's reference to a topic: by ID, or by name if the ID is zero.
package struct TopicReference: Hashable, Sendable {
    package var name = ""
    package var id = TopicID.zero

    package init(name: String = "", id: TopicID = TopicID.zero) {
        self.name = name
        self.id = id
    }
}
