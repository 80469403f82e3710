import Essentials
import Logging
import NIOCore
import NIOPosix
import Network
import Synchronization
import Testing

@testable import RPC

@Suite struct HandshakeTests {
    /// Challenges the header `first`, and accepts the response `last right` until it is revoked.
    private final class Challenging: CallAuthenticator {
        let isRevoked = Mutex(false)

        func challenge(_ caller: Caller, authorization: String) throws(Failure) -> CallChallenge? {
            guard authorization == "first" else { return nil }
            return CallChallenge(message: "challenge", responsePrefix: "last") {
                (response: String) throws(Failure) -> (Caller, String) in
                guard response == "last right" else {
                    throw Failure(.saslAuthenticationFailed, "wrong")
                }
                self.isRevoked.withLock { $0 = false }
                return (caller, "proof")
            }
        }

        func identify(_ caller: Caller, authorization: String) throws(Failure) -> Caller {
            throw Failure(.illegalSaslState, "stale")
        }

        func isCurrent(_ caller: Caller) -> Bool { isRevoked.withLock { !$0 } }
        func admit(_ caller: Caller, to path: String) throws(Failure) {}
        func isUnauthenticated(_ caller: Caller) -> Bool { false }
        func isNodeMethod(_ path: String) -> Bool { false }
    }

    private func client(of fixture: Fixture, password: String) -> RPCClient {
        let last = ClientHandshake(authorization: "last " + password) {
            (_: String) throws(Failure) -> ClientHandshake? in nil
        }
        let first = ClientHandshake(authorization: "first") {
            (_: String) throws(Failure) -> ClientHandshake? in last
        }
        var credentials = CallCredentials()
        credentials.handshake = { first }
        return RPCClient(
            host: "127.0.0.1", port: fixture.server.port, eventLoop: fixture.group.next(),
            credentials: credentials, logger: Fixture.logger)
    }

    /// Returns the failure of an echo; `nil` if it succeeds.
    private func echo(_ client: RPCClient) async -> Failure? {
        let result: Result<ByteBuffer, Failure> = await withCheckedContinuation { continuation in
            client.unary("/test/Echo", [ByteBuffer(string: "x")], timeout: .seconds(30)) {
                continuation.resume(returning: $0)
            }
        }
        guard case .failure(let failure) = result else { return nil }
        return failure
    }

    @Test func aFailedHandshakeFailsTheWaitingCalls() async throws {
        try await Fixture.run(.echo, callers: Challenging()) { fixture in
            let wrong = client(of: fixture, password: "wrong")
            defer { wrong.close() }
            let failure = await echo(wrong)
            #expect(failure?.code == .saslAuthenticationFailed)
        }
    }

    @Test func aCallWithAStaleProofCanBeRetried() async throws {
        let authenticator = Challenging()
        try await Fixture.run(.echo, callers: authenticator) { fixture in
            let right = client(of: fixture, password: "right")
            defer { right.close() }
            let before = await echo(right)
            authenticator.isRevoked.withLock { $0 = true }
            let stale = await echo(right)
            let retried = await echo(right)
            #expect(before == nil && retried == nil)
            #expect(stale?.code == .networkException && stale?.isUnprocessed == true)
        }
    }
}
