internal import NIOCore
internal import Synchronization

/// Memory for responses, which is taken before their records are read.
///
/// From half of the pool on, reads become smaller and then wait, in the order of their arrival. A connection that holds
/// nothing always gets a little, so clients that do not read their responses cannot starve the others.
extension MemoryBudget {
    /// Memory of the pool `responses`, which is released with the last reference to it.
    package final class Share: Sendable {
        private let account: MemoryAccount
        private let count: Atomic<Int>

        /// Wraps `count` bytes that the account holds already.
        fileprivate init(_ count: Int, of account: MemoryAccount) {
            self.account = account
            self.count = Atomic(count)
        }

        deinit {
            account.budget.update { [account, bytes = byteCount] in
                $0.release(share: bytes, of: account)
            }
        }

        package var byteCount: Int { count.load(ordering: .relaxed) }

        /// Sets the size to what was needed in the end, which may be more than was granted.
        package func resize(to bytes: Int) {
            account.take(bytes - count.exchange(bytes, ordering: .relaxed), from: .responses)
        }
    }

    /// A read that waits for memory.
    package final class Waiter: Sendable {
        fileprivate let account: MemoryAccount
        fileprivate let wanted: Int
        private let body: Mutex<(@Sendable (Share) -> Void)?>

        fileprivate init(
            _ wanted: Int, for account: MemoryAccount, _ body: @escaping @Sendable (Share) -> Void
        ) {
            self.account = account
            self.wanted = wanted
            self.body = Mutex(body)
        }

        /// Prevents the callback, unless it is already being called.
        package func cancel() { _ = body.withLock { $0.take() } }

        fileprivate var isCancelled: Bool { body.withLock { $0 == nil } }

        fileprivate func fire(_ share: Share) { body.withLock { $0.take() }?(share) }
    }

    package enum Taken: Sendable {
        case share(Share)
        case waits(Waiter)
    }

    /// A read gets at least this much, unless it wants less.
    package static let leastReadBytes = 64 << 10

    /// Takes up to `bytes` for the connection `owner`, or else calls `body` later, once, on any thread.
    package func take(
        _ bytes: Int, for owner: ObjectIdentifier,
        orLater body: @escaping @Sendable (Share) -> Void
    ) -> Taken {
        update { ledger in
            let account = ledger.account(of: owner, in: self)
            if let share = ledger.grantInTurn(bytes, to: account) { return .share(share) }
            let waiter = Waiter(bytes, for: account, body)
            ledger.readers.append(waiter)
            return .waits(waiter)
        }
    }

    /// Takes up to `bytes` for a read that must not wait, because it holds memory that others may wait for.
    package func takeNow(_ bytes: Int, for owner: ObjectIdentifier) -> Share? {
        update { ledger in
            let account = ledger.account(of: owner, in: self)
            return ledger.grantInTurn(bytes, to: account)
        }
    }
}

extension MemoryAccount {
    /// Counts a response that exists already, until the result is released.
    package func share(ofResponse bytes: Int) -> MemoryBudget.Share {
        take(bytes, from: .responses)
        return MemoryBudget.Share(bytes, of: self)
    }
}

extension MemoryLedger {
    /// A reader inside the node has no connection, and gets an account for as long as it holds memory.
    fileprivate mutating func account(of owner: ObjectIdentifier, in budget: MemoryBudget)
        -> MemoryAccount
    {
        accounts[owner] ?? MemoryAccount(in: budget, id: owner, host: "", evict: nil)
    }

    fileprivate mutating func release(share bytes: Int, of account: MemoryAccount) {
        change(by: -bytes, in: .responses, for: account)
        if account.number == 0, account[.responses].bytes == 0, let id = account.id,
            accounts[id] === account
        {
            accounts[id] = nil
        }
    }

    fileprivate mutating func grantInTurn(_ bytes: Int, to account: MemoryAccount)
        -> MemoryBudget.Share?
    {
        readers.isEmpty || account[.responses].bytes == 0 ? grant(bytes, to: account) : nil
    }

    private mutating func grant(_ bytes: Int, to account: MemoryAccount) -> MemoryBudget.Share? {
        let least = min(max(0, bytes), MemoryBudget.leastReadBytes)
        let free = limits.backPressureLevel(of: .responses) - self[.responses].used
        guard free >= least || account[.responses].bytes == 0 else { return nil }
        let granted = max(least, min(bytes, free))
        if account.number == 0, let id = account.id, accounts[id] == nil { accounts[id] = account }
        count(granted, in: .responses, for: account)
        return MemoryBudget.Share(granted, of: account)
    }

    /// Grants what there is to the reads that have waited longest, and to connections that hold nothing.
    mutating func wakeReaders(isOwnerFree: Bool) {
        var passed: [MemoryBudget.Waiter] = []
        while let waiter = readers.popFirst() {
            if waiter.isCancelled { continue }
            if let share = grant(waiter.wanted, to: waiter.account) {
                effects.append { waiter.fire(share) }
            } else {
                passed.append(waiter)
                // Only a connection that holds no memory may pass this one, and none has just become so.
                if !isOwnerFree { break }
            }
        }
        for waiter in passed.reversed() { readers.prepend(waiter) }
    }
}
