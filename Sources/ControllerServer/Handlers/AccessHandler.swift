import Access
import AccessProtos
import Configuration
import Controller
import Essentials
import Identity
import Metadata
package import NodeCore
package import RPC

/// Handles the methods of `millrace.v1.Access` that a broker does not simply forward.
package enum AccessHandler {
    package static func register(
        _ security: NodeSecurity, cluster: ClusterService, propagation: MetadataPropagation,
        in router: inout Router
    ) {
        let access = AccessService(security)
        router.unary(MethodPath.access + "AlterAccess") {
            (request: WireAlterAccessRequest, context) in
            let response: WireAlterAccessResponse = try await cluster.send(
                request, to: context.path, timeout: .seconds(10), for: context.caller)
            // Clients do not retry a denied request, so wait until every broker has the new user or ACL.
            await propagation.waitForAllBrokers()
            return response
        }
        router.unary(MethodPath.access + "ExplainAccess") {
            (request: WireExplainAccessRequest, context) in
            let decision = try access.explain(
                request.operation, on: (request.resourceType, request.resourceName),
                user: request.user, host: request.host, for: context.caller)
            var response = WireExplainAccessResponse()
            response.allowed = decision.allows
            response.reason = decision.reason
            response.authorization = access.mode.rawValue
            return response
        }
        router.unary(MethodPath.access + "DescribeUsage") {
            (_: WireDescribeUsageRequest, context) in
            var response = WireDescribeUsageResponse()
            response.clients = try access.clients(for: context.caller).map {
                name, totals, throttle in
                var client = WireDescribeUsageResponse.Client()
                client.user = name.user
                client.clientID = name.id
                client.producedBytes = totals.producedBytes
                client.fetchedBytes = totals.fetchedBytes
                client.requests = totals.requests
                client.throttledBy = throttle?.quota.description ?? ""
                return client
            }
            return response
        }
        router.unary(MethodPath.access + "DescribeDenials") {
            (_: WireDescribeDenialsRequest, context) in
            var response = WireDescribeDenialsResponse()
            response.denials = try access.recentDenials(for: context.caller).map { refusal in
                var denial = WireDescribeDenialsResponse.Denial()
                denial.timestamp = refusal.timestamp
                denial.user = refusal.caller.principal.name
                denial.host = refusal.caller.host
                denial.event = refusal.event
                denial.reason = refusal.reason
                return denial
            }
            return response
        }
        // X1: unauthenticated clients may call this, so the size limit only fits an empty request.
        router.serve(MethodPath.access + "DescribeCaller", maxRequestBytes: 4_096) {
            call throws(Failure) in
            _ = try call.decode(WireDescribeCallerRequest.self)
            call.respond(describe(call.caller, by: security.authenticator, access))
        }
    }

    private static func describe(
        _ caller: Caller, by authenticator: Authenticator, _ access: AccessService
    ) -> WireDescribeCallerResponse {
        var response = WireDescribeCallerResponse()
        response.user = caller.principal.name
        response.authenticatedBy =
            switch caller.authentication {
            case .unauthenticated: ""
            case .certificate: "certificate"
            case .password: "password"
            case .token: "token"
            case .node: "node"
            }
        response.authorization = access.mode.rawValue
        response.authenticationRequired = authenticator.requiresAuthentication(caller)
        if authenticator.acceptsPassword(from: caller) {
            response.authenticationMethods.append("password")
        }
        if authenticator.acceptsToken(from: caller) {
            response.authenticationMethods.append("token")
        }
        if !response.authenticationRequired {
            response.clusterOperations = access.clusterOperations(of: caller).map(\.name)
        }
        return response
    }
}

extension AdminHandler {
    static let access = [
        AdminMethod("Access/AlterAccess") {
            (request: WireAlterAccessRequest, admin, call: ServiceCall<Void>) throws(Failure) in
            let changes = try request.changes.map { wire throws(Failure) in try AccessChange(wire) }
            admin.submitCommand(call, validateOnly: request.validateOnly) {
                state, _ throws(Failure) in
                try state.alterAccess(changes, saltKey: .random(count: 32))
            }
        } response: { _ in
            WireAlterAccessResponse()
        },
        AdminMethod("Access/DescribeAccess") {
            (_: WireDescribeAccessRequest, admin, call: ServiceCall<AccessImage>) in
            admin.read(call) { $0.access }
        } response: {
            WireDescribeAccessResponse($0)
        },
    ]
}
