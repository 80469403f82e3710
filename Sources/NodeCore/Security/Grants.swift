package import Access
import Configuration
package import Essentials
import Synchronization

/// Something that the `Authorizer` can grant.
package enum Permission: Hashable, Sendable {
    case operation(AccessOperation, AccessResource)
    /// To describe every topic that the pattern can match.
    case subscription(pattern: String)

    var isForChange: Bool {
        guard case .operation(let operation, _) = self else { return false }
        return operation != .read && operation != .describe && operation != .describeConfigs
    }
}

/// The credential of one request in progress, and the permissions that were granted for it (X7).
///
/// The `Authorizer` records each permission that a service requires. The request's connection calls `revocation`
/// before it sends anything, and periodically in between. So no service has to watch for revocations itself.
package final class Grants: RevocableGrants {
    private struct State {
        var permissions: Set<Permission> = []
        /// The oldest `Authorizer.version` by which one of the permissions was checked.
        var version = Int.max
        /// The request may already have changed something.
        var isChange = false
        var exemptUntil: MonotonicTime?
    }

    private static let exemption = Duration.seconds(5)

    private let caller: Caller
    private let authorizer: Authorizer
    private let authenticator: Authenticator
    // A lock, because services authorize on other threads than the connection's.
    private let state = Mutex(State())

    /// Returns `nil` if nothing can be revoked from this caller.
    package init?(of caller: Caller, _ security: NodeSecurity) {
        guard !caller.isNode, caller.hasRevocableCredential || security.authorizer.mode == .enforce
        else { return nil }
        self.caller = caller.withoutGrants
        authorizer = security.authorizer
        authenticator = security.authenticator
    }

    func record(_ permission: Permission, at version: Int) {
        state.withLock { state in
            state.permissions.insert(permission)
            state.version = min(state.version, version)
        }
    }

    /// Records that the request may take effect from now on, so that its client must get the result.
    func markAsChange() { state.withLock { $0.isChange = true } }

    /// Forgets the permissions, because the request no longer depends on them.
    package func removeAll() { state.withLock { $0.permissions = [] } }

    /// Gives a request that changes users or ACLs a few seconds to respond, since it may revoke its own access.
    func exemptBriefly() {
        let end = SystemClock.now + Self.exemption
        state.withLock { $0.exemptUntil = $0.exemptUntil ?? end }
    }

    package func revocation(isResponding: Bool) -> Failure? {
        let version = authorizer.version
        let (isChange, exemptUntil, isStale) = state.withLock {
            ($0.isChange, $0.exemptUntil, $0.version < version)
        }
        if isResponding, isChange { return nil }
        if let exemptUntil, SystemClock.now < exemptUntil { return nil }
        guard authenticator.isCurrent(caller) else {
            // The code of a lost connection, so that a client with a newer credential retries.
            return Failure(
                .networkException,
                "the password of this request was changed or deleted, or its token has expired; send it again "
                    + "with a valid one")
        }
        guard isStale, let denial = checkPermissions(at: version) else { return nil }
        // Clients take a denial to mean that nothing was changed.
        return isChange
            ? Failure(
                .networkException,
                "a permission was revoked while the request waited, and it may have taken effect: "
                    + denial.message) : denial
    }

    private func checkPermissions(at version: Int) -> Failure? {
        let (permissions, checked) = state.withLock { state in
            defer { state.version = version }
            return (state.permissions, state.version)
        }
        do throws(Failure) {
            for permission in permissions {
                try authorizer.require(permission, isNamed: false, of: caller)
            }
            return nil
        } catch {
            state.withLock { $0.version = min($0.version, checked) }
            return error
        }
    }
}

extension Caller {
    /// The same caller, for checks that the request is not to depend on.
    package var withoutGrants: Caller {
        var caller = self
        caller.grants = nil
        return caller
    }
}
