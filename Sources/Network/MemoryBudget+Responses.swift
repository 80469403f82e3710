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
                $0.release(reserved: bytes, of: account)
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
        fileprivate let requestedBytes: Int
        private let body: Mutex<(@Sendable (Reservation) -> Void)?>

        fileprivate init(
            _ requestedBytes: Int, for account: MemoryAccount,
            _ body: @escaping @Sendable (Reservation) -> Void
        ) {
            self.account = account
            self.requestedBytes = requestedBytes
            self.body = Mutex(body)
        }

        /// Prevents the callback, unless it is already being called.
        package func cancel() { _ = body.withLock { $0.take() } }

        fileprivate var isCancelled: Bool { body.withLock { $0 == nil } }

        fileprivate func fire(_ reservation: Reservation) {
            body.withLock { $0.take() }?(reservation)
        }
    }

    package enum ReservationResult: Sendable {
        case granted(Reservation)
        case queued(Waiter)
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
            if let reservation = ledger.grantInQueueOrder(bytes, to: account) {
                return .granted(reservation)
            }
            let waiter = Waiter(bytes, for: account, body)
            ledger.responseWaiters.append(waiter)
            scheduleWaiterCheck(&ledger)
            return .queued(waiter)
        }
    }

    /// Checks for stalled connections once a second while reads wait.
    private func scheduleWaiterCheck(_ ledger: inout MemoryLedger) {
        guard !ledger.isWaiterCheckScheduled, !ledger.responseWaiters.isEmpty else { return }
        ledger.isWaiterCheckScheduled = true
        ledger.effects.append { [weak self] in
            _ = Task { [weak self] in
                try? await Task.sleep(for: .seconds(1))
                guard let self else { return }
                self.update { ledger in
                    ledger.isWaiterCheckScheduled = false
                    ledger.evictForResponseWaiters()
                    self.scheduleWaiterCheck(&ledger)
                }
            }
        }
    }

    /// Reserves up to `bytes` for a read that must not wait, because it holds memory that others may wait for.
    package func reserveWithoutWaiting(_ bytes: Int, for owner: ObjectIdentifier) -> Reservation? {
        update { ledger in
            let account = ledger.account(of: owner, in: self)
            return ledger.grantInQueueOrder(bytes, to: account)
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

    fileprivate mutating func release(reserved bytes: Int, of account: MemoryAccount) {
        change(by: -bytes, in: .responses, for: account)
        if account.sequenceNumber == 0, account[.responses].bytes == 0, let id = account.id,
            accounts[id] === account
        {
            accounts[id] = nil
        }
    }

    fileprivate mutating func grantInQueueOrder(_ bytes: Int, to account: MemoryAccount)
        -> MemoryBudget.Reservation?
    {
        responseWaiters.isEmpty || account[.responses].bytes == 0 ? grant(bytes, to: account) : nil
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
                waitersStarvedSince = waitersStarvedSince ?? now
                return nil
            }
        }
        if account.evict != nil { waitersStarvedSince = nil }
        if account.sequenceNumber == 0, let id = account.id, accounts[id] == nil {
            accounts[id] = account
        }
        count(granted + padding, in: .responses, for: account)
        return MemoryBudget.Reservation(granted, padding: padding, of: account)
    }

    /// Evicts clients that do not read their responses, if a connection that holds none has to wait.
    mutating func evictForResponseWaiters() {
        wakeResponseWaiters(allowsOvertaking: true)
        guard responseWaiters.contains(where: { $0.account[.responses].bytes == 0 }) else { return }
        // A client can retain one response indefinitely while it reads others.
        let isStuck = waitersStarvedSince.map { now >= $0 + .seconds(30) } ?? false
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
    mutating func wakeResponseWaiters(allowsOvertaking: Bool) {
        var passed: [MemoryBudget.Waiter] = []
        while let waiter = responseWaiters.popFirst() {
            if waiter.isCancelled { continue }
            if let reservation = grant(waiter.requestedBytes, to: waiter.account) {
                effects.append { waiter.fire(reservation) }
            } else {
                passed.append(waiter)
                // Only a connection without response memory may overtake this waiter, and none has just released its
                // last.
                if !allowsOvertaking { break }
            }
        }
        for waiter in passed.reversed() { responseWaiters.prepend(waiter) }
    }
}
