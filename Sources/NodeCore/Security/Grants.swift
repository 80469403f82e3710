package import Access
import Configuration
package import Essentials
import Synchronization

package enum Permission: Hashable, Sendable {
    case operation(AccessOperation, AccessResource)
    /// Describe on every topic that the pattern can match.
    case subscription(pattern: String)

    var isMutation: Bool {
        guard case .operation(let operation, _) = self else { return false }
        return operation != .read && operation != .describe && operation != .describeConfigs
    }
}

/// The credential of one in-flight request, and the permissions that the `Authorizer` granted for it.
///
/// X7: a revoked request delivers nothing. Its connection calls `revocation` before each send and periodically in
/// between, so services need not watch for revocations.
package final class Grants: RevocableGrants {
    private struct State {
        var permissions: Set<Permission> = []
        /// The oldest `Authorizer.version` at which one of the permissions was checked.
        var version = Int.max
        /// The request may already have changed something.
        var isMutating = false
        var exemptUntil: MonotonicTime?
    }

    private static let revocationExemptionPeriod = Duration.seconds(5)

    private let caller: Caller
    private let authorizer: Authorizer
    private let authenticator: Authenticator
    // A lock, because services authorize on threads other than the connection's.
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

    /// Records that the request may take effect from now on, so its client must receive the result.
    func markAsMutating() { state.withLock { $0.isMutating = true } }

    /// Clears the permissions once the request no longer depends on them.
    package func removeAll() { state.withLock { $0.permissions = [] } }

    /// Gives a request that changes users or ACLs a few seconds to respond, since it may revoke its own access.
    func exemptFromRevocationBriefly() {
        let end = SystemClock.now + Self.revocationExemptionPeriod
        state.withLock { $0.exemptUntil = $0.exemptUntil ?? end }
    }

    package func revocation(isResponding: Bool) -> Failure? {
        let version = authorizer.version
        let (isMutating, exemptUntil, isStale) = state.withLock {
            ($0.isMutating, $0.exemptUntil, $0.version < version)
        }
        if isResponding, isMutating { return nil }
        if let exemptUntil, SystemClock.now < exemptUntil { return nil }
        guard authenticator.isCurrent(caller) else {
            // NETWORK_EXCEPTION makes a client with a newer credential retry.
            return Failure(
                .networkException,
                "the request's password was changed or deleted, or its token has expired; retry with "
                    + "valid credentials")
        }
        guard isStale, let denial = checkPermissions(at: version) else { return nil }
        // Clients assume that a denied request changed nothing.
        return isMutating
            ? Failure(
                .networkException,
                "a permission was revoked while the request was in progress; it may have taken effect: "
                    + denial.message) : denial
    }

    private func checkPermissions(at version: Int) -> Failure? {
        let (permissions, checked) = state.withLock { state in
            defer { state.version = version }
            return (state.permissions, state.version)
        }
        do throws(Failure) {
            for permission in permissions {
                try authorizer.require(permission, isNameInRequest: false, of: caller)
            }
            return nil
        } catch {
            state.withLock { $0.version = min($0.version, checked) }
            return error
        }
    }
}

extension Caller {
    /// The same caller, for checks that must not be recorded in its `Grants`.
    package var withoutGrants: Caller {
        var caller = self
        caller.grants = nil
        return caller
    }
}
