package import DataProtos
package import Essentials
package import Metadata
import NIOCore
import NodeCore
package import RPC

/// Forwarding to group coordinators.
extension BrokerPeers {
    /// Carries the client's address in a forwarded request.
    package static let callerHeader = "millrace-forwarded-for"

    /// The timeout of a forwarded request without a deadline.
    private static let forwardTimeout = Duration.seconds(60)

    /// Forwards the call unchanged to another broker, and relays the response.
    ///
    /// - Parameter failed: called on the call's event loop if the request fails.
    package func forward(
        _ call: ServerCall, to broker: BrokerRegistration,
        failed: @escaping @Sendable (Failure) -> Void
    ) {
        let loop = call.eventLoop
        let timeout = call.deadline.map {
            Duration.nanoseconds(($0 - loop.now).nanoseconds) + .seconds(1)
        }
        let token = client(for: broker).unary(
            call.path, [call.request], encoding: call.encoding, headers: Self.headers(of: call),
            timeout: timeout ?? Self.forwardTimeout
        ) { result in
            loop.executeInlineOrEnqueue {
                switch result {
                case .success(let bytes): call.respond([bytes])
                case .failure(let error): failed(error)
                }
            }
        }
        call.onCancel = { token.cancel() }
    }

    /// Joins a group at its coordinator on behalf of a client of this broker.
    ///
    /// - Parameters:
    ///   - onEvent: called on any thread with each event and its size, which must be passed to `consume`.
    ///   - onEnd: called on any thread with the reason.
    package func join(
        _ request: WireJoinGroupRequest, at broker: BrokerRegistration, for call: ServerCall,
        onEvent: @escaping @Sendable (WireGroupEvent, Int) -> Void,
        onEnd: @escaping @Sendable (Failure) -> Void
    ) throws(Failure) -> ClientStream {
        let body = try PayloadEncoding.protobuf.encode(request)
        return client(for: broker, .memberStreams).serverStream(
            MethodPath.groups + "Join", [body],
            headers: Self.headers(of: call)
        ) { message in
            do throws(Failure) {
                onEvent(
                    try PayloadEncoding.protobuf.decode(WireGroupEvent.self, from: message),
                    message.readableBytes)
            } catch {
                onEnd(error)
            }
        } onEnd: { error in
            // A broker that is unreachable, or ends the stream without an error, is no longer the coordinator.
            guard let error, error.code != nil, error.code != .networkException else {
                return onEnd(
                    Failure(
                        .notCoordinator,
                        "the connection to the group's coordinator, broker \(broker.id), was lost; join again"
                    ))
            }
            onEnd(error)
        }
    }

    private static func headers(of call: ServerCall) -> [(String, String)] {
        var headers = [(forwardedHeader, "1"), (callerHeader, call.caller.address)]
        headers.append(call.origin.principal.forwardingHeader)
        if let name = call.caller.clientID {
            headers.append((CallCredentials.clientIDHeader, name))
        }
        return headers
    }
}
