import Essentials
import NIOCore
import Synchronization

/// Memory for responses, which is reserved before their records are read.
///
/// Once the pool is half full, reads shrink and then wait in FIFO order. A connection that holds nothing still gets one
/// batch until the pool is seven eighths full. Beyond that it waits too, and clients that do not read their responses
/// are evicted.
extension MemoryBudget {
    /// A reservation in the pool `responses`, released when its last reference is dropped.
    package final class Reservation: Sendable {
        private let account: MemoryAccount
        private let count: Atomic<Int>
        /// Extra bytes charged until `resize`, because a read returns at least one whole batch.
        private let padding: Atomic<Int>

        /// Wraps `count` bytes that the account holds already.
        fileprivate init(_ count: Int, padding: Int = 0, of account: MemoryAccount) {
            self.padding = Atomic(padding)
            self.account = account
            self.count = Atomic(count)
        }

        deinit {
            let bytes = byteCount + padding.load(ordering: .relaxed)
            account.budget.update { [account] in
                $0.release(share: bytes, of: account)
            }
        }

        package var byteCount: Int { count.load(ordering: .relaxed) }

        /// Sets the reservation to the actual size, which may exceed what was granted.
        package func resize(to bytes: Int) {
            let old =
                count.exchange(bytes, ordering: .relaxed) + padding.exchange(0, ordering: .relaxed)
            account.take(bytes - old, from: .responses)
        }
    }

    /// A read that waits for memory.
    package final class Waiter: Sendable {
        fileprivate let account: MemoryAccount
        fileprivate let wanted: Int
        private let body: Mutex<(@Sendable (Reservation) -> Void)?>

        fileprivate init(
            _ wanted: Int, for account: MemoryAccount,
            _ body: @escaping @Sendable (Reservation) -> Void
        ) {
            self.account = account
            self.wanted = wanted
            self.body = Mutex(body)
        }

        /// Prevents the callback, unless it is already being called.
        package func cancel() { _ = body.withLock { $0.take() } }

        fileprivate var isCancelled: Bool { body.withLock { $0 == nil } }

        fileprivate func fire(_ share: Reservation) { body.withLock { $0.take() }?(share) }
    }

    package enum ReservationResult: Sendable {
        case share(Reservation)
        case waits(Waiter)
    }

    /// The minimum grant for a read, unless it requests less.
    package static let minReadBytes = 64 << 10
    /// A response of up to this size is never refused.
    package static let maxUnreservedBytes = 64 << 10
    /// The largest batch that producers send by default.
    static let likelyBatchBytes = 1 << 20

    /// Reserves up to `bytes` for the connection `owner` now, or calls `body` later, once, on any thread.
    package func take(
        _ bytes: Int, for owner: ObjectIdentifier,
        orLater body: @escaping @Sendable (Reservation) -> Void
    ) -> ReservationResult {
        update { ledger in
            let account = ledger.account(of: owner, in: self)
            if let share = ledger.grantInTurn(bytes, to: account) { return .share(share) }
            let waiter = Waiter(bytes, for: account, body)
            ledger.readers.append(waiter)
            scheduleReaderCheck(&ledger)
            return .waits(waiter)
        }
    }

    /// Checks for stalled connections once a second while reads wait.
    private func scheduleReaderCheck(_ ledger: inout MemoryLedger) {
        guard !ledger.isReaderCheckScheduled, !ledger.readers.isEmpty else { return }
        ledger.isReaderCheckScheduled = true
        ledger.effects.append { [weak self] in
            _ = Task { [weak self] in
                try? await Task.sleep(for: .seconds(1))
                guard let self else { return }
                self.update { ledger in
                    ledger.isReaderCheckScheduled = false
                    ledger.evictForReaders()
                    self.scheduleReaderCheck(&ledger)
                }
            }
        }
    }

    /// Reserves up to `bytes` for a read that must not wait, because it holds memory that others may wait for.
    package func takeNow(_ bytes: Int, for owner: ObjectIdentifier) -> Reservation? {
        update { ledger in
            let account = ledger.account(of: owner, in: self)
            return ledger.grantInTurn(bytes, to: account)
        }
    }
}

extension MemoryAccount {
    /// Charges an existing response until the result is released.
    package func forceReserve(response bytes: Int) -> MemoryBudget.Reservation {
        take(bytes, from: .responses)
        return MemoryBudget.Reservation(bytes, of: self)
    }

    /// Charges a large response if it fits below the limit; after `nil` the caller must drop it at once.
    ///
    /// Eviction would free memory too late: other event loops may build many such responses before they close their
    /// connections.
    package func reserve(response bytes: Int) -> MemoryBudget.Reservation? {
        let isReserved = budget.update { $0.reserve(response: bytes, for: self) }
        return isReserved ? MemoryBudget.Reservation(bytes, of: self) : nil
    }
}

extension MemoryLedger {
    /// Returns the owner's account; an internal reader has no connection, and has an account only while it holds
    /// memory.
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
        -> MemoryBudget.Reservation?
    {
        readers.isEmpty || account[.responses].bytes == 0 ? grant(bytes, to: account) : nil
    }

    private mutating func grant(_ bytes: Int, to account: MemoryAccount) -> MemoryBudget
        .Reservation?
    {
        let least = min(max(0, bytes), MemoryBudget.minReadBytes)
        let free = limits.backPressureLevel(of: .responses) - self[.responses].used
        let granted = max(least, min(bytes, free))
        var padding = 0
        if free < least {
            guard account[.responses].bytes == 0 else { return nil }
            padding = MemoryBudget.likelyBatchBytes - granted
            let fits = self[.responses].used + granted + padding <= limits[.responses] / 8 * 7
            // X2: clients cannot starve nodes. Nodes and internal readers have no `evict`, and so never wait here.
            guard fits || account.evict == nil else {
                readersStarvedSince = readersStarvedSince ?? now
                return nil
            }
        }
        if account.evict != nil { readersStarvedSince = nil }
        if account.number == 0, let id = account.id, accounts[id] == nil { accounts[id] = account }
        count(granted + padding, in: .responses, for: account)
        return MemoryBudget.Reservation(granted, padding: padding, of: account)
    }

    /// Evicts clients that do not read their responses, if a connection that holds none has to wait.
    mutating func evictForReaders() {
        wakeReaders(isOwnerFree: true)
        guard readers.contains(where: { $0.account[.responses].bytes == 0 }) else { return }
        // A client can retain one response indefinitely while it reads others.
        let isStuck = readersStarvedSince.map { now >= $0 + .seconds(30) } ?? false
        let victims = accounts.values.filter {
            isStalled($0, in: .responses) || isStuck && $0[.responses].bytes > 0 && $0.evict != nil
        }
        var excess = self[.responses].used - limits.backPressureLevel(of: .responses)
        for account in ranked(victims, in: .responses) where excess > 0 {
            excess -= account[.responses].bytes
            evict(account, from: .responses)
        }
    }

    /// Grants free memory to the longest-waiting reads, and to connections that hold nothing.
    mutating func wakeReaders(isOwnerFree: Bool) {
        var passed: [MemoryBudget.Waiter] = []
        while let waiter = readers.popFirst() {
            if waiter.isCancelled { continue }
            if let share = grant(waiter.wanted, to: waiter.account) {
                effects.append { waiter.fire(share) }
            } else {
                passed.append(waiter)
                // Only a connection without response memory may overtake this waiter, and none has just released its
                // last.
                if !isOwnerFree { break }
            }
        }
        for waiter in passed.reversed() { readers.prepend(waiter) }
    }
}
