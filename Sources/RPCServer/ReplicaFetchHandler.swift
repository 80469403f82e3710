import Essentials
package import Logging
import NIOCore
package import RPC
package import Replicas

/// The server and the client of `millrace.internal.v1.Replica`.
package enum ReplicaFetchHandler {
    static let followPath = "/millrace.internal.v1.Replica/Follow"

    // MARK: Leader side

    static func register(_ fetches: ReplicaFetchService, in router: inout Router) {
        router.registerBidirectional(followPath, maxRequestBytes: Router.largeRequestBytes) {
            call in
            do throws(Failure) {
                try follow(call, fetches)
            } catch {
                call.fail(error)
            }
        }
    }

    private static func follow(
        _ call: ServerCall, _ fetches: ReplicaFetchService
    ) throws(Failure) {
        let request = try ReplicaFetchCoding.decodeRequest(call.request)
        let stream = try fetches.follow(request, over: Follower(call: call), on: call.eventLoop)
        // This broker may be shutting down.
        guard !call.isClosed else { return }
        // An empty response confirms the stream, which may otherwise be idle for hours.
        call.send(ReplicaFetchCoding.encode([]))
        call.onMessage = { message in
            do throws(Failure) {
                stream.handle(try ReplicaFetchCoding.decodeRequest(message))
            } catch {
                stream.end(because: error)
            }
        }
        call.onWritable = { stream.becameWritable() }
        call.onCancel = { stream.end() }
    }

    private final class Follower: FollowerConnection {
        private let call: ServerCall

        init(call: ServerCall) { self.call = call }

        func send(_ responses: [FollowerResponse]) {
            call.send(ReplicaFetchCoding.encode(responses))
        }

        var isWritable: Bool { call.isWritable }

        func end(because reason: Failure?) {
            if let reason { call.fail(reason) } else { call.finish() }
        }
    }

    // MARK: Follower side

    package static func connect(credentials: CallCredentials = CallCredentials(), logger: Logger)
        -> ConnectToLeader
    {
        { host, port, eventLoop, onEvent in
            var limits = RPCLimits()
            // A response holds at least one batch, however large the leader allows batches to be.
            limits.maxMessageBytes = Int(Int32.max)
            // Detect a dead connection quickly, because a new one may still reach the leader.
            limits.keepAliveInterval = .seconds(1)
            limits.keepAliveTimeout = .milliseconds(2500)
            limits.connectTimeout = .seconds(1)
            let client = RPCClient(
                host: host, port: port, eventLoop: eventLoop, limits: limits,
                credentials: credentials, logger: logger)
            return Leader(client, onEvent)
        }
    }

    private final class Leader: LeaderConnection, @unchecked Sendable {
        // Sendable: used on the client's event loop only.

        private let client: RPCClient
        private let onEvent: @Sendable (LeaderEvent) -> Void
        private var stream: ClientStream?

        init(_ client: RPCClient, _ onEvent: @escaping @Sendable (LeaderEvent) -> Void) {
            self.client = client
            self.onEvent = onEvent
        }

        func send(_ request: ReplicaFetchRequest) {
            let message = ReplicaFetchCoding.encode(request)
            if let stream { return stream.send([message]) }
            stream = client.serverStream(
                followPath, [message], isBidirectional: true,
                onMessage: { [onEvent] message in
                    do throws(Failure) {
                        onEvent(
                            .responses(
                                try ReplicaFetchCoding.decodeResponses(message),
                                size: message.readableBytes))
                    } catch {
                        onEvent(.lost(error))
                    }
                },
                onEnd: { [onEvent] error in
                    onEvent(
                        .lost(error ?? Failure(.networkException, "the leader ended the stream")))
                })
        }

        func consumed(_ bytes: Int) { stream?.consume(bytes) }

        func close() { client.close() }
    }
}
