import Configuration
import Essentials
import Network
import Synchronization
import Testing

@testable import Node
@testable import NodeCore

@Suite struct MemoryFindingTests {
    private final class Clock: Sendable {
        let now = Mutex(MonotonicTime.zero)
    }

    @Test func anExhaustedPoolIsAFindingUntilMemoryIsReleased() throws {
        let clock = Clock()
        let memory = MemoryBudget(MemoryLimits(.defaults)) { clock.now.withLock { $0 } }
        let caller = Caller(
            address: "10.0.0.7:5", listener: "PLAINTEXT", connection: ObjectIdentifier(clock))
        let account = memory.openAccount(for: caller) {}
        account.authenticate()
        account.take(300 << 20)
        #expect(memory.problems.isEmpty)
        clock.now.withLock { $0 = $0 + .seconds(30) }
        #expect(
            memory.problems == [
                "the memory pool 'requests' has been exhausted for 30 s, and 10.0.0.7 holds the most; "
                    + "stop or throttle that client, or raise queued.max.request.bytes"
            ])
        account.close()
        #expect(memory.problems.isEmpty)
    }
}
