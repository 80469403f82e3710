import Configuration
import Essentials
import Logging
import NIOCore
import NIOPosix
import Quorum
import Synchronization
import Testing

/// Requests to the active controller during a failover.
struct ControllerRequestRouterTests {
    private static let first = Endpoint(host: "first", port: 1)
    private static let second = Endpoint(host: "second", port: 2)

    /// Records the requests that controllers receive, and scripts their responses.
    private final class Controllers: Sendable {
        struct State {
            var leader: Endpoint?
            var contacted: [Endpoint] = []
            var responses: [Endpoint: Result<String, Failure>] = [:]
        }

        let state = Mutex(State())

        func respond(_ controller: Endpoint) -> Result<String, Failure> {
            state.withLock { state in
                state.contacted.append(controller)
                return state.responses[controller] ?? .success("from \(controller.host)")
            }
        }
    }

    /// Sends a request and returns its outcome; `nil` if it was served on this node.
    private func call(
        _ controllers: Controllers, within time: TimeAmount = .seconds(30),
        after tries: Int = 0, _ change: @escaping @Sendable () -> Void = {},
        serveLocally: (@Sendable () -> Bool)? = nil
    ) async throws -> Result<String, Failure>? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let calls = ControllerRequestRouter(
            eventLoop: loop, logger: Logger(label: "calls") { _ in SwiftLogNoOpLogHandler() }
        ) { controllers.state.withLock { $0.leader } }
        let lookups = Mutex(0)
        return await withCheckedContinuation { continuation in
            loop.execute {
                calls.route(
                    by: loop.now + time,
                    serveLocally: {
                        let count = lookups.withLock { count in
                            count += 1
                            return count
                        }
                        if count == tries + 1 { change() }
                        guard let serveLocally, serveLocally() else { return false }
                        continuation.resume(returning: nil)
                        return true
                    },
                    send: { controller, _, completion in completion(controllers.respond(controller))
                    }
                ) { continuation.resume(returning: $0) }
            }
        }
    }

    @Test func aCallWaitsUntilAControllerIsActive() async throws {
        let controllers = Controllers()
        let result = try await call(controllers, after: 2) {
            controllers.state.withLock { $0.leader = Self.first }
        }
        #expect(result == .success("from first"))
        #expect(controllers.state.withLock { $0.contacted } == [Self.first])
    }

    @Test(arguments: [
        Failure(.notController, "another one leads"),
        Failure(status: .unavailable, "no connection", isUnprocessed: true),
    ])
    func anUnprocessedCallIsRetriedOnTheNextController(rejection: Failure) async throws {
        let controllers = Controllers()
        controllers.state.withLock { state in
            state.leader = Self.first
            state.responses[Self.first] = .failure(rejection)
        }
        let result = try await call(controllers, after: 1) {
            controllers.state.withLock { $0.leader = Self.second }
        }
        #expect(result == .success("from second"))
        #expect(controllers.state.withLock { $0.contacted } == [Self.first, Self.second])
    }

    @Test func aPossiblyProcessedRequestIsNotRetried() async throws {
        let controllers = Controllers()
        let failure = Failure(status: .unavailable, "the connection broke")
        controllers.state.withLock { state in
            state.leader = Self.first
            state.responses[Self.first] = .failure(failure)
        }
        #expect(try await call(controllers) == .failure(failure))
        #expect(controllers.state.withLock { $0.contacted } == [Self.first])
    }

    @Test func aCallEndsAtItsDeadline() async throws {
        let result = try await call(Controllers(), within: .milliseconds(50))
        guard case .failure(let failure)? = result else {
            Issue.record("\(String(describing: result))")
            return
        }
        #expect(failure.code == .notController)
    }

    @Test func aNodeThatBecomesActiveServesTheCallItself() async throws {
        let controllers = Controllers()
        let isActive = Mutex(false)
        let result = try await call(
            controllers, after: 1, { isActive.withLock { $0 = true } },
            serveLocally: { isActive.withLock { $0 } })
        #expect(result == nil)
        #expect(controllers.state.withLock { $0.contacted } == [])
    }
}
