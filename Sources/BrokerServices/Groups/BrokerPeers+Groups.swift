package import DataProtos
package import Essentials
package import Metadata
import NIOCore
import NodeCore
package import RPC

/// What is passed on to the coordinators of groups.
extension BrokerPeers {
    /// The other end of a client's connection, for coordinators that the client has not called itself.
    package static let callerHeader = "millrace-forwarded-for"

    /// How long an answer may take where the caller does not say.
    private static let patience = Duration.seconds(60)

    /// Has another broker answer the call, byte for byte.
    ///
    /// - Parameter failed: called on the call's event loop with the error that came instead.
    package func passOn(
        _ call: ServerCall, to broker: BrokerRegistration,
        failed: @escaping @Sendable (Failure) -> Void
    ) {
        let loop = call.eventLoop
        let timeout = call.deadline.map {
            Duration.nanoseconds(($0 - loop.now).nanoseconds) + .seconds(1)
        }
        let token = client(for: broker).unary(
            call.path, [call.request], encoding: call.encoding, headers: Self.headers(of: call),
            timeout: timeout ?? Self.patience
        ) { answer in
            loop.runNow {
                switch answer {
                case .success(let bytes): call.respond([bytes])
                case .failure(let error): failed(error)
                }
            }
        }
        call.onCancel = { token.cancel() }
    }

    /// Joins a group at its coordinator for a client of this broker.
    ///
    /// - Parameters:
    ///   - onEvent: called on any thread with each event and its size, which is to be given back by `consume`.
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
            // A broker that is gone, or has ended the stream without a reason, coordinates no more.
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
        var headers = [(passedOnHeader, "1"), (callerHeader, call.caller.address)]
        headers.append(call.origin.principal.forwardingHeader)
        if let name = call.caller.clientID {
            headers.append((CallCredentials.clientIDHeader, name))
        }
        return headers
    }
}
