package import Access
package import Configuration
package import Essentials

/// Reports the permissions, usage and recent denials of this broker's clients.
package struct AccessService: Sendable {
    private let authorizer: Authorizer
    private let quotaManager: ClientQuotaManager

    package init(_ security: NodeSecurity) {
        authorizer = security.authorizer
        quotaManager = security.quotaManager
    }

    package var mode: NodeConfiguration.Authorization { authorizer.mode }

    /// Returns the ACL decision for a request that `user` would send from `host`.
    package func explain(
        _ operation: String, on resource: (kind: String, name: String), user: String, host: String,
        for caller: Caller
    ) throws(Failure) -> AccessPolicy.Decision {
        try authorizer.require(.describeCluster, of: caller)
        guard let image = authorizer.image else { throw Authorizer.notReady }
        let kind = try AccessResource.Kind(name: resource.kind)
        return authorizer.policy.decide(
            try AccessOperation(name: operation),
            ACL.Scope(AccessResource(kind, resource.name)), user: user, host: host, in: image
        )
    }

    package func clients(for caller: Caller) throws(Failure)
        -> [(name: ClientName, totals: QuotaLedger.Totals, throttle: Throttle?)]
    {
        try authorizer.require(.describeCluster, of: caller)
        return quotaManager.clients
    }

    package func recentDenials(for caller: Caller) throws(Failure) -> [AuditLog.Denial] {
        try authorizer.require(.describeCluster, of: caller)
        return authorizer.audit.recentDenials
    }

    /// Returns the operations that the caller may perform on the cluster.
    package func clusterOperations(of caller: Caller) -> [AccessOperation] {
        AccessResource.Kind.cluster.operations.filter {
            authorizer.allows($0, .cluster, to: caller)
        }
    }
}
