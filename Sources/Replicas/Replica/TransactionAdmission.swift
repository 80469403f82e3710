package import Essentials
package import Transactions

/// Queues a transaction's writes, in order, until its coordinator has verified it (T9).
///
/// Each partition leader and group coordinator has one per leader epoch, used only on its event loop.
package final class TransactionAdmission {
    /// Asks the coordinator for the number of the open transaction; must complete on the same event loop.
    package typealias Question = (@escaping (Result<Int64, Failure>) -> Void) -> Void

    private struct Waiting {
        var entry: TransactionGate.Entry
        var ask: Question
        var next: (Result<Int64, Failure>) -> Void
    }

    package var gate = TransactionGate()
    private var waiting: [TransactionGate.Seat: [Waiting]] = [:]

    /// Calls `next` with the number of the producer's open transaction, immediately if it is cached.
    package func admit(
        _ entry: TransactionGate.Entry, asking ask: @escaping Question,
        then next: @escaping (Result<Int64, Failure>) -> Void
    ) {
        let isAsking = waiting[entry.seat] != nil
        if !isAsking, let number = gate.number(of: entry) { return next(.success(number)) }
        waiting[entry.seat, default: []].append(Waiting(entry: entry, ask: ask, next: next))
        guard !isAsking else { return }
        gate.ask(for: entry)
        ask { [self] result in
            gate.answered(for: entry, number: try? result.get())
            for write in waiting.removeValue(forKey: entry.seat) ?? [] {
                if case .failure = result, write.entry == entry {
                    write.next(result)
                } else {
                    admit(write.entry, asking: write.ask, then: write.next)
                }
            }
        }
    }

    package init() {}
}
