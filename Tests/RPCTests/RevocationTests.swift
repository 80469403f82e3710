import Essentials
import NIOCore
import Synchronization
import Testing

@testable import RPC

@Suite struct CallRevocationTests {
    private final class TestGrants: RevocableGrants {
        let isRevoked = Atomic(false)

        func revocation(isResponding: Bool) -> Failure? {
            isRevoked.load(ordering: .relaxed) ? Failure(.topicAuthorizationFailed, "revoked") : nil
        }
    }

    @Test(arguments: [true, false])
    func aRevokedCallFailsAndItsHandlerIsCancelled(responds: Bool) async throws {
        let (cancellations, cancelled) = AsyncStream<Bool>.makeStream()
        var router = Router()
        router.register("/test/Wait") { call in
            let grants = TestGrants()
            call.watch(grants)
            call.onCancel = { cancelled.yield(call.wasRevoked) }
            grants.isRevoked.store(true, ordering: .relaxed)
            if responds { call.respond([ByteBuffer(string: "secret")]) }
        }
        try await Fixture.run(router) { fixture in
            let result = await fixture.unary("/test/Wait", [])
            let error = #expect(throws: Failure.self) { try result.get() }
            #expect(error?.code == .topicAuthorizationFailed)
            #expect(await cancellations.first { _ in true } == true)
        }
    }
}
