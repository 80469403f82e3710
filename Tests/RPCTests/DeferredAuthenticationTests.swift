import Essentials
import NIOCore
import NIOPosix
import Network
import Synchronization
import Testing

@testable import RPC

@Suite struct DeferredAuthenticationTests {
    /// Queues the first attempts, and then accepts the header `right`.
    private final class Queueing: CallAuthenticator {
        let waits: Mutex<Int>

        init(waits: Int) { self.waits = Mutex(waits) }

        func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller {
            let isQueued = waits.withLock { waits in
                waits -= 1
                return waits >= 0
            }
            if isQueued {
                var failure = Failure(.throttlingQuotaExceeded, "queued")
                failure.retryDelayMilliseconds = 5
                throw failure
            }
            guard authorization == "right" else {
                throw Failure(.saslAuthenticationFailed, "wrong")
            }
            return caller
        }

        func isCurrent(_ caller: Caller) -> Bool { true }
        func admit(_ caller: Caller, to path: String) throws(Failure) {}
        func isUnauthenticated(_ caller: Caller) -> Bool { false }
        func isNodeMethod(_ path: String) -> Bool { false }
    }

    /// Returns the size of the echo, or the name of the error.
    private func echo(bytes: Int, as header: String, waits: Int) async throws -> String {
        let group = MultiThreadedEventLoopGroup.singleton
        let handler = RPCHandler(
            .echo, limits: RPCLimits(), authenticator: Queueing(waits: waits),
            logger: Fixture.logger)
        let server = try await Listener.start(
            host: "127.0.0.1", port: 0, handlers: [handler], group: group, logger: Fixture.logger)
        let client = RPCClient(
            host: "127.0.0.1", port: server.port, eventLoop: group.next(), logger: Fixture.logger)
        let result = await withCheckedContinuation { continuation in
            client.unary(
                "/test/Echo", [ByteBuffer(repeating: 7, count: bytes)],
                headers: [("authorization", header)], timeout: .seconds(60)
            ) { continuation.resume(returning: $0) }
        }
        client.close()
        await server.stop(grace: .zero)
        switch result {
        case .success(let response): return "\(response.readableBytes)"
        case .failure(let failure): return failure.code?.name ?? ""
        }
    }

    @Test func aDeferredCallIsEventuallyServedOrRejected() async throws {
        #expect(try await echo(bytes: 40_000, as: "right", waits: 5) == "40000")
        #expect(try await echo(bytes: 10, as: "wrong", waits: 5) == "SASL_AUTHENTICATION_FAILED")
    }

    @Test(arguments: [200_000, 6 << 20]) func aLargeRequestWaitsToo(bytes: Int) async throws {
        #expect(try await echo(bytes: bytes, as: "right", waits: 40) == "\(bytes)")
    }

    @Test func aHeaderWithALongRunOfCombiningMarksIsRefused() async throws {
        let header = "e" + String(repeating: "\u{301}", count: 200)
        #expect(try await echo(bytes: 10, as: header, waits: 0) == "INVALID_REQUEST")
        let long = String(repeating: "é", count: 1_500)
        #expect(try await echo(bytes: 10, as: long, waits: 0) == "INVALID_REQUEST")
    }
}
