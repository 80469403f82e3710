internal import Access
internal import Configuration
internal import Controller
internal import Essentials
internal import Metadata
internal import Protocol
internal import RPC

/// `millrace.v1.Access`, as far as a broker does more than pass calls on.
enum AccessDoor {
    static let path = "/millrace.v1.Access/"

    static func register(_ security: NodeSecurity, spread: MetadataSpread, in router: inout Router)
    {
        router.unary(path + "AlterAccess") { (request: WireAlterAccessRequest, context) in
            let answer: WireAlterAccessResponse = try await spread.forwarder.call(
                context.path, request, timeout: .seconds(10))
            // A client that is refused does not try again, so a new user or rule has to be known everywhere.
            await spread.untilAllKnow()
            return answer
        }
        router.unary(path + "ExplainAccess") { (request: WireExplainAccessRequest, _) in
            try explain(request, by: security.authorizer)
        }
        router.unary(path + "DescribeUsage") { (_: WireDescribeUsageRequest, _) in
            var answer = WireDescribeUsageResponse()
            answer.clients = security.usage.clients.map { name, totals, throttle in
                var client = WireDescribeUsageResponse.Client()
                client.user = name.user
                client.clientID = name.id
                client.producedBytes = totals.producedBytes
                client.fetchedBytes = totals.fetchedBytes
                client.requests = totals.requests
                client.throttledBy = throttle?.quota.description ?? ""
                return client
            }
            return answer
        }
        router.unary(path + "DescribeDenials") { (_: WireDescribeDenialsRequest, _) in
            var answer = WireDescribeDenialsResponse()
            answer.denials = security.authorizer.audit.recentRefusals.map { refusal in
                var denial = WireDescribeDenialsResponse.Denial()
                denial.timestamp = refusal.timestamp
                denial.user = refusal.caller.principal.name
                denial.host = refusal.caller.host
                denial.event = refusal.event
                denial.reason = refusal.reason
                return denial
            }
            return answer
        }
        // Strangers may call this, so it takes no more than an empty request needs.
        router.serve(path + "DescribeCaller", maxRequestBytes: 4_096) { call throws(Failure) in
            _ = try call.decode(WireDescribeCallerRequest.self)
            call.respond(describe(call.caller, by: security))
        }
    }

    private static func describe(
        _ caller: Caller, by security: NodeSecurity
    ) -> WireDescribeCallerResponse {
        let (authenticator, authorizer) = (security.authenticator, security.authorizer)
        var answer = WireDescribeCallerResponse()
        answer.user = caller.principal.name
        answer.proof =
            switch caller.proof {
            case .unproved: ""
            case .certificate: "certificate"
            case .password: "password"
            case .token: "token"
            case .node: "node"
            }
        answer.authorization = authorizer.mode.rawValue
        answer.mustSignIn = authenticator.mustSignIn(caller)
        if authenticator.securityProtocol(of: caller).usesTLS {
            answer.signIn = authenticator.tokens == nil ? ["password"] : ["password", "token"]
        }
        answer.clusterOperations = AccessResource.Kind.cluster.operations
            .filter { !answer.mustSignIn && authorizer.allows($0, .cluster, to: caller) }
            .map(\.name)
        return answer
    }

    private static func explain(
        _ request: WireExplainAccessRequest, by authorizer: Authorizer
    ) throws(Failure) -> WireExplainAccessResponse {
        guard let image = authorizer.image else { throw Authorizer.notReady }
        let kind = try AccessResource.Kind(name: request.resourceType)
        let verdict = authorizer.policy.decide(
            try AccessOperation(name: request.operation),
            AccessRule.Scope(AccessResource(kind, request.resourceName)), user: request.user,
            host: request.host, in: image)
        var answer = WireExplainAccessResponse()
        answer.allowed = verdict.allows
        answer.reason = verdict.reason
        answer.authorization = authorizer.mode.rawValue
        return answer
    }
}

extension AdminDoor {
    static let access = [
        AdminMethod("Access/AlterAccess") {
            (request: WireAlterAccessRequest, admin, call: ServiceCall<Void>) throws(Failure) in
            let changes = try request.changes.map { wire throws(Failure) in try AccessChange(wire) }
            admin.decide(call, validateOnly: request.validateOnly) { state, _ throws(Failure) in
                try state.alterAccess(changes)
            }
        } answer: { _ in
            WireAlterAccessResponse()
        },
        AdminMethod("Access/DescribeAccess") {
            (_: WireDescribeAccessRequest, admin, call: ServiceCall<AccessImage>) in
            admin.read(call) { $0.access }
        } answer: {
            WireDescribeAccessResponse($0)
        },
    ]
}
