package import Essentials
package import Transactions

/// Queues a transaction's writes, in order, until its coordinator has verified it (KIP-890; T9 in INVARIANTS.md).
///
/// Each partition leader and group coordinator has one per leader epoch, used only on its event loop.
package final class TransactionAdmission {
    /// Requests the open transaction's `Transaction.number` from the coordinator; must complete on the same event loop.
    package typealias Verification = (@escaping (Result<Int64, Failure>) -> Void) -> Void

    private struct QueuedWrite {
        var entry: TransactionGate.Entry
        var ask: Verification
        var next: (Result<Int64, Failure>) -> Void
    }

    package var gate = TransactionGate()
    private var waiting: [TransactionGate.Key: [QueuedWrite]] = [:]

    /// Calls `completion` with the open transaction's `Transaction.number`, immediately if it is cached.
    package func admit(
        _ entry: TransactionGate.Entry, asking ask: @escaping Verification,
        then next: @escaping (Result<Int64, Failure>) -> Void
    ) {
        let isVerifying = waiting[entry.key] != nil
        if !isVerifying, let number = gate.number(of: entry) { return next(.success(number)) }
        waiting[entry.key, default: []].append(QueuedWrite(entry: entry, ask: ask, next: next))
        guard !isVerifying else { return }
        gate.startVerification(for: entry)
        ask { [self] result in
            gate.completeVerification(for: entry, number: try? result.get())
            for write in waiting.removeValue(forKey: entry.key) ?? [] {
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
