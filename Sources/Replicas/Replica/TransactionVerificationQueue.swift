package import Essentials
package import Transactions

/// Queues a transaction's writes, in order, until its coordinator has verified it (KIP-890; T9 in INVARIANTS.md).
///
/// Each partition leader and group coordinator has one per leader epoch, used only on its event loop.
package final class TransactionVerificationQueue {
    /// Requests the open transaction's `Transaction.number` from the coordinator; must complete on the same event loop.
    package typealias Verification = (@escaping (Result<Int64, Failure>) -> Void) -> Void

    private struct QueuedWrite {
        var entry: TransactionVerificationCache.Entry
        var verify: Verification
        var completion: (Result<Int64, Failure>) -> Void
    }

    package var cache = TransactionVerificationCache()
    private var waiting: [TransactionVerificationCache.Key: [QueuedWrite]] = [:]

    /// Calls `completion` with the open transaction's `Transaction.number`, immediately if it is cached.
    package func admit(
        _ entry: TransactionVerificationCache.Entry, verifying verify: @escaping Verification,
        then completion: @escaping (Result<Int64, Failure>) -> Void
    ) {
        let isVerifying = waiting[entry.key] != nil
        if !isVerifying, let number = cache.number(of: entry) {
            return completion(.success(number))
        }
        waiting[entry.key, default: []].append(
            QueuedWrite(entry: entry, verify: verify, completion: completion))
        guard !isVerifying else { return }
        cache.startVerification(for: entry)
        verify { [self] result in
            cache.completeVerification(for: entry, number: try? result.get())
            for write in waiting.removeValue(forKey: entry.key) ?? [] {
                if case .failure = result, write.entry == entry {
                    write.completion(result)
                } else {
                    admit(write.entry, verifying: write.verify, then: write.completion)
                }
            }
        }
    }

    package init() {}
}
