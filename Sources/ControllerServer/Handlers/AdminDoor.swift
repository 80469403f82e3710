import AdminProtos
import Essentials
import NIOCore
package import NodeCore
package import RPC
import SwiftProtobuf

/// `millrace.v1.Admin` and `millrace.v1.Quorum`, as far as only the active controller can answer.
///
/// Every controller serves them, and passes them on while it is not the active one. Brokers pass them on too.
package struct AdminDoor: Sendable {
    /// All these methods; what each does is in the extension that lists it.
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
                // The node that has forwarded a call has authorized it, and written it to its audit log.
                if !call.caller.isNode || !call.isPassedOn {
                    try admin.authorize(request: decoded.request, of: call.caller)
                }
                answer(call, decoded)
            }
        }
        router.serve(MethodPath.describeNode) { [admin] call throws(Failure) in
            _ = try call.decode(WireDescribeNodeRequest.self)
            call.respond(
                WireDescribeNodeResponse(
                    try admin.describeNode(for: call.caller), role: "controller"))
        }
    }

    /// Registers all these methods on a broker, which authorizes each call and forwards it.
    package static func forward(
        _ cluster: ClusterService, by forwarder: ActiveControllerForwarder, in router: inout Router
    ) {
        for method in methods {
            router.serve(method.path) { call throws(Failure) in
                try cluster.authorize(request: try method.decode(call).request, of: call.caller)
                forwarder.forward(call)
            }
        }
    }

    /// Serves the call on the active controller; elsewhere passes it on, once.
    private func answer(_ call: ServerCall, _ method: AdminMethod.Decoded) {
        let serveHere: @Sendable () -> Bool = {
            guard admin.isActive else { return false }
            method.serve(admin) { retry(call, method, after: $0) }
            return true
        }
        if serveHere() { return }
        if call.header(ActiveControllerForwarder.header) != nil {
            call.fail(admin.notController())
        } else {
            forwarder.forward(call, orServe: serveHere)
        }
    }

    /// Takes a call that nothing came of, because this node leads no more, to whoever leads now.
    private func retry(_ call: ServerCall, _ method: AdminMethod.Decoded, after error: Failure) {
        guard error.code == .notController else { return call.fail(error) }
        // This node may be told of the end of its leadership only after this call has failed of it.
        call.eventLoop.execute {
            if admin.isActive { call.fail(error) } else { answer(call, method) }
        }
    }
}

/// One method that only the active controller answers, and any node takes.
struct AdminMethod: Sendable {
    /// One call whose request was read.
    fileprivate struct Decoded: Sendable {
        let request: any AdminRequest
        /// Has the active controller answer the call, or tells why it can't.
        let serve: @Sendable (AdminService, _ failed: @escaping (Failure) -> Void) -> Void
    }

    let path: String
    fileprivate let decode: @Sendable (ServerCall) throws(Failure) -> Decoded

    /// - Parameters:
    ///   - name: `Service/Method` of `millrace.v1`.
    ///   - ask: decodes the request and calls the service; throws if the request makes no sense.
    ///   - answer: encodes what the service answers.
    init<Request: AdminRequest, Answer, Response: Message>(
        _ name: String,
        _ ask:
            @escaping @Sendable (Request, AdminService, ServiceCall<Answer>) throws(Failure) ->
            Void,
        answer: @escaping @Sendable (Answer) -> Response
    ) {
        path = "/millrace.v1." + name
        decode = { call throws(Failure) in
            let request = try call.decode(Request.self)
            return Decoded(request: request) { admin, failed in
                do throws(Failure) {
                    try ask(
                        request, admin,
                        call.forService { result in
                            switch result {
                            case .success(let value): call.respond(answer(value))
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
