import Essentials
import Synchronization
import Testing

@testable import Network

/// Reservations of response memory.
@Suite struct ResponseMemoryTests {
    private final class Connection {}

    private final class Grants: Sendable {
        private let state = Mutex<[(name: String, share: MemoryBudget.Reservation)]>([])
        func take(_ name: String, _ share: MemoryBudget.Reservation) {
            state.withLock { $0.append((name, share)) }
        }
        func release(_ name: String) {
            let gone = state.withLock { state in
                let gone = state.filter { $0.name == name }
                state.removeAll { $0.name == name }
                return gone
            }
            _ = consume gone
        }
        var names: [String] { state.withLock { $0.map(\.name) } }
        var bytes: [Int] { state.withLock { $0.map(\.share.byteCount) } }
    }

    private let one = Connection()
    private let other = Connection()

    private func budget(forReads bytes: Int) -> MemoryBudget {
        var limits = MemoryLimits()
        limits.responses = 2 * bytes
        return MemoryBudget(limits)
    }

    @Test func aLargeResponseThatDoesNotFitIsRefusedAndEvictsNoReader() throws {
        let memory = MemoryBudget(MemoryLimits()) { .zero }
        let evictions = Mutex(0)
        let accounts = [one, other].map { connection in
            let caller = Caller(
                address: "10.0.0.1:1", listener: "L", connection: ObjectIdentifier(connection))
            let account = memory.openAccount(for: caller) { evictions.withLock { $0 += 1 } }
            account.authenticate()
            return account
        }
        var first = accounts[0].reserve(response: 200 << 20)
        #expect(first?.byteCount == 200 << 20)
        #expect(accounts[1].reserve(response: 100 << 20) == nil)
        #expect(evictions.withLock { $0 } == 0 && memory.usage(of: .responses).refusals == 1)
        first = nil
        #expect(accounts[1].reserve(response: 100 << 20) != nil)
        #expect(memory.usage(of: .responses).bytes == 0)
    }

    private func take(
        _ bytes: Int, _ name: String, for connection: Connection, of memory: MemoryBudget,
        _ grants: Grants
    ) -> MemoryBudget.Waiter? {
        switch memory.take(
            bytes, for: ObjectIdentifier(connection), orLater: { grants.take(name, $0) })
        {
        case .granted(let share):
            grants.take(name, share)
            return nil
        case .queued(let waiter):
            return waiter
        }
    }

    @Test func reserveWithoutWaitingGrantsOnlyFreeMemory() {
        let memory = budget(forReads: 1 << 20)
        let first = memory.reserveWithoutWaiting(1 << 20, for: ObjectIdentifier(one))
        #expect(memory.reserveWithoutWaiting(1 << 20, for: ObjectIdentifier(one)) == nil)
        let second = memory.reserveWithoutWaiting(1 << 20, for: ObjectIdentifier(other))
        #expect(second?.byteCount == MemoryBudget.minReadBytes)
        #expect(first?.byteCount == 1 << 20)
    }

    @Test func waitersAreServedInOrder() {
        let memory = budget(forReads: 1 << 20)
        let grants = Grants()
        #expect(take(1 << 20, "a", for: one, of: memory, grants) == nil)
        let waiters = ["b", "c", "d"].map { take(600_000, $0, for: one, of: memory, grants) }
        #expect(waiters.allSatisfy { $0 != nil })
        #expect(grants.names == ["a"])
        grants.release("a")
        // The second gets the free memory, which is less than it requested.
        #expect(grants.names == ["b", "c"])
        #expect(grants.bytes == [600_000, (1 << 20) - 600_000])
        grants.release("b")
        #expect(grants.names == ["c", "d"])
        grants.release("c")
        grants.release("d")
        #expect(memory.usage(of: .responses).bytes == 0)
    }

    @Test func aConnectionThatHoldsNothingAlwaysGetsALittle() {
        let memory = budget(forReads: 1 << 20)
        let grants = Grants()
        #expect(take(1 << 20, "stalled", for: one, of: memory, grants) == nil)
        #expect(take(100, "more", for: one, of: memory, grants) != nil)
        #expect(take(1 << 20, "a", for: other, of: memory, grants) == nil)
        #expect(grants.bytes == [1 << 20, MemoryBudget.minReadBytes])
        // And again each time it has read its response.
        for round in 0..<5 {
            #expect(take(1 << 20, "b\(round)", for: other, of: memory, grants) != nil)
            grants.release(round == 0 ? "a" : "b\(round - 1)")
            #expect(grants.names == ["stalled", "b\(round)"])
        }
    }

    @Test func aCancelledWaiterGetsNothing() {
        let memory = budget(forReads: 100)
        let grants = Grants()
        #expect(take(100, "a", for: one, of: memory, grants) == nil)
        let b = take(100, "b", for: one, of: memory, grants)
        let c = take(100, "c", for: one, of: memory, grants)
        #expect(b != nil && c != nil)
        b?.cancel()
        grants.release("a")
        #expect(grants.names == ["c"])
        grants.release("c")
        #expect(memory.usage(of: .responses).bytes == 0)
    }

    @Test func aReservationIsResizedToTheActualSize() {
        let memory = budget(forReads: 1_000)
        let grants = Grants()
        guard
            case .granted(let share) = memory.take(
                900, for: ObjectIdentifier(one), orLater: { _ in })
        else {
            Issue.record("it had to wait")
            return
        }
        #expect(take(500, "b", for: one, of: memory, grants) != nil)
        share.resize(to: 400)
        #expect(grants.names == ["b"])
        #expect(memory.usage(of: .responses).bytes == 900)
        // A single large batch.
        share.resize(to: 5_000)
        #expect(memory.usage(of: .responses).bytes == 5_500)
        grants.release("b")
        _ = consume share
        #expect(memory.usage(of: .responses).bytes == 0)
    }

    @Test(arguments: [1, 2, 3] as [UInt64])
    func noWaiterStarves(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        let memory = budget(forReads: 300_000)
        let connections = (0..<4).map { _ in Connection() }
        let grants = Grants()
        var wanted: Set<String> = []
        var waiters: [String: MemoryBudget.Waiter] = [:]
        for round in 0..<2_000 {
            switch Int.random(in: 0..<4, using: &generator) {
            case 0, 1:
                let name = "\(round)"
                wanted.insert(name)
                let connection = connections[Int.random(in: 0..<4, using: &generator)]
                waiters[name] = take(
                    Int.random(in: 1...200_000, using: &generator), name, for: connection,
                    of: memory, grants)
            case 2:
                if let name = grants.names.randomElement(using: &generator) {
                    wanted.remove(name)
                    grants.release(name)
                }
            default:
                let names = waiters.keys.filter { !grants.names.contains($0) }.sorted()
                if let name = names.randomElement(using: &generator), wanted.contains(name) {
                    waiters.removeValue(forKey: name)?.cancel()
                    wanted.remove(name)
                }
            }
            // Each connection may exceed the limit by its minimum grant.
            #expect(
                memory.usage(of: .responses).bytes <= 300_000 + 4 * MemoryBudget.likelyBatchBytes,
                "seed \(seed)")
        }
        while let name = grants.names.first {
            wanted.remove(name)
            grants.release(name)
        }
        #expect(wanted.isEmpty, "seed \(seed)")
        #expect(memory.usage(of: .responses).bytes == 0, "seed \(seed)")
    }
}
