import AdminProtos
import Essentials
import NIOCore
package import NodeCore
package import RPC
import SwiftProtobuf

/// Handles the `millrace.v1` methods that the active controller serves; brokers and standby controllers forward them.
package struct AdminHandler: Sendable {
    static let methods =
        topics + partitions + configs + features + cluster + load + quorum + metadata + access

    private let admin: AdminService
    private let forwarder: ActiveControllerForwarder

    package init(_ admin: AdminService, forwarder: ActiveControllerForwarder) {
        self.admin = admin
        self.forwarder = forwarder
    }

    package func register(in router: inout Router) {
        for method in Self.methods {
            router.serve(method.path) { call throws(Failure) in
                let decoded = try method.decode(call)
                // X6: the node that the client called authorizes. A forwarding node has done so, and has audited the
                // call.
                if !call.caller.isNode || !call.isForwarded {
                    try admin.authorize(request: decoded.request, of: call.caller)
                }
                dispatch(call, decoded)
            }
        }
        router.serve(MethodPath.describeNode) { [admin] call throws(Failure) in
            _ = try call.decode(WireDescribeNodeRequest.self)
            call.respond(
                WireDescribeNodeResponse(
                    try admin.describeNode(for: call.caller), role: "controller"))
        }
    }

    /// Registers the methods on a broker, which authorizes each call and forwards it.
    package static func forward(
        _ cluster: ClusterService, by forwarder: ActiveControllerForwarder, in router: inout Router
    ) {
        for method in methods {
            router.serve(method.path) { call throws(Failure) in
                let (request, caller) = (try method.decode(call).request, call.caller)
                try cluster.authorize(request: request, of: caller)
                let mutations = cluster.mutations(by: request)
                if mutations > 0 { try cluster.quotaManager.checkMutationQuota(of: caller) }
                forwarder.forward(
                    call,
                    onSuccess: { cluster.quotaManager.charge(mutations: mutations, of: caller) })
            }
        }
    }

    /// Serves the call if this is the active controller; otherwise forwards it, at most once.
    private func dispatch(_ call: ServerCall, _ method: AdminMethod.Decoded) {
        let serveLocally: @Sendable () -> Bool = {
            guard admin.isActive else { return false }
            method.serve(admin) { retry(call, method, after: $0) }
            return true
        }
        if serveLocally() { return }
        if call.header(ActiveControllerForwarder.header) != nil {
            call.fail(admin.notController())
        } else {
            forwarder.forward(call, serveLocally: serveLocally)
        }
    }

    /// Redispatches a call that had no effect because this node lost the leadership.
    private func retry(_ call: ServerCall, _ method: AdminMethod.Decoded, after error: Failure) {
        guard error.code == .notController else { return call.fail(error) }
        // The call may fail before this node is notified that its leadership has ended.
        call.eventLoop.execute {
            if admin.isActive { call.fail(error) } else { dispatch(call, method) }
        }
    }
}

/// A method that any node accepts and only the active controller serves.
struct AdminMethod: Sendable {
    fileprivate struct Decoded: Sendable {
        let request: any AdminRequest
        /// Serves the call on the active controller; `failed` receives the service's error.
        let serve: @Sendable (AdminService, _ failed: @escaping (Failure) -> Void) -> Void
    }

    let path: String
    fileprivate let decode: @Sendable (ServerCall) throws(Failure) -> Decoded

    /// - Parameters:
    ///   - name: `Service/Method` in `millrace.v1`.
    ///   - invoke: validates the request and calls the service.
    ///   - response: encodes the service's result.
    init<Request: AdminRequest, Output, Response: Message>(
        _ name: String,
        _ invoke:
            @escaping @Sendable (Request, AdminService, ServiceCall<Output>) throws(Failure) ->
            Void,
        response: @escaping @Sendable (Output) -> Response
    ) {
        path = "/millrace.v1." + name
        decode = { call throws(Failure) in
            let request = try call.decode(Request.self)
            return Decoded(request: request) { admin, failed in
                do throws(Failure) {
                    try invoke(
                        request, admin,
                        call.forService { result in
                            switch result {
                            case .success(let value): call.respond(response(value))
                            case .failure(let error): failed(error)
                            }
                        })
                } catch {
                    call.fail(error)
                }
            }
        }
    }
}
