import Essentials
import Records

/// The unfinished records of one partition, indexed so that no operation on one record scans the others (SG2).
///
/// Every change goes through `replace`, which maintains the indexes. An entry is in at most one of `delayed`, `ready`,
/// `locks` and `dead`; it is in none while blocked by its key or while its dead letter is being written.
struct Backlog: Sendable {
    /// The entries among `pageSize` consecutive offsets, which are stored together.
    private struct Page: Sendable {
        /// One bit for each offset that has an entry.
        var mask: UInt32 = 0
        var entries: [BacklogEntry] = []
    }

    private typealias Item = OffsetIndex.Item

    static let pageSize = Int64(UInt32.bitWidth)
    /// The ranks of `ready` and `dead`.
    private static let cached: Int64 = 0
    private static let uncached: Int64 = 1

    private var pages: [Int64: Page] = [:]
    private var pageIndex = OffsetIndex()
    /// Ranked by due time.
    private var delayed = OffsetIndex()
    private var ready = OffsetIndex()
    /// Ranked by lock expiry.
    private var locks = OffsetIndex()
    private var dead = OffsetIndex()
    /// Ranked by key hash, and empty unless `isOrderedByKey`.
    ///
    /// SG1: only the first entry of a key can be ready. An acquired entry is listed as `~offset`, which is negative, so
    /// it stays first even when an earlier record of its key is redelivered.
    private var keyIndex = OffsetIndex()
    private var records: [Offset: Record] = [:]

    private(set) var cachedBytes = 0
    private(set) var isOrderedByKey = false
    private(set) var count = 0
    /// The size of the cached records that are ready.
    private(set) var readyBytes = 0
    private(set) var deadLettersInFlight = 0
    /// The pages that differ from what is stored.
    var changedPages: Set<Int64> = []

    // MARK: Entries

    static func page(of offset: Offset) -> Int64 { offset.rawValue / pageSize }

    private static func bit(of offset: Offset) -> UInt32 {
        1 &<< UInt32(offset.rawValue % pageSize)
    }

    subscript(offset: Offset) -> BacklogEntry? {
        guard offset.rawValue >= 0, let page = pages[Self.page(of: offset)] else { return nil }
        let bit = Self.bit(of: offset)
        return page.mask & bit == 0 ? nil : page.entries[(page.mask & (bit - 1)).nonzeroBitCount]
    }

    var pageNumbers: [Int64] { pageIndex.offsets }
    var firstOffset: Offset? {
        pageIndex.first.flatMap { entries(inPage: $0.offset).first?.offset }
    }

    func entries(inPage number: Int64) -> [BacklogEntry] { pages[number]?.entries ?? [] }

    /// The entries from `start` up to `end`, exclusive.
    func entries(from start: Offset = 0, to end: Offset = .max) -> [BacklogEntry] {
        var found: [BacklogEntry] = []
        var next = Self.page(of: start)
        while let number = pageIndex.firstOffset(rank: 0, from: next), number <= Self.page(of: end)
        {
            found += entries(inPage: number).filter { start <= $0.offset && $0.offset < end }
            next = number + 1
        }
        return found
    }

    /// Adds or changes an entry.
    ///
    /// - Parameter isStored: false if the change need not survive a failover.
    mutating func set(_ entry: BacklogEntry, isStored: Bool = true) {
        replace(at: entry.offset, with: entry)
        if isStored { changedPages.insert(Self.page(of: entry.offset)) }
    }

    mutating func remove(_ offset: Offset) {
        replace(at: offset, with: nil)
        changedPages.insert(Self.page(of: offset))
    }

    /// Rebuilds the indexes if the setting changes.
    mutating func order(byKey isOn: Bool) {
        guard isOn != isOrderedByKey else { return }
        (isOrderedByKey, keyIndex, ready, readyBytes) = (isOn, OffsetIndex(), OffsetIndex(), 0)
        let all = entries()
        for entry in all { if let item = keyItem(of: entry) { keyIndex.set(item, isMember: true) } }
        for entry in all where isReady(entry) { setReady(entry, true) }
    }

    // MARK: Index queries

    var acquiredCount: Int { locks.count }
    var deadCount: Int { dead.count + deadLettersInFlight }
    var readyCount: Int { ready.count }
    var blockedByKeyCount: Int { count - delayed.count - ready.count - acquiredCount - deadCount }

    func delayedCount(wallClock: Int64) -> Int {
        delayed.count - delayed.count(throughRank: wallClock)
    }

    var acquired: [BacklogEntry] { locks.offsets.sorted().compactMap { self[Offset($0)] } }

    var firstLock: (offset: Offset, end: MonotonicTime)? {
        locks.first.map { (Offset($0.offset), MonotonicTime(nanoseconds: $0.rank)) }
    }

    var firstDueTime: Int64? { delayed.first?.rank }

    /// The first cached record that may be delivered.
    var firstReady: Offset? {
        // A record with an unknown key may share it with any later record, so it blocks them.
        guard let first = ready.first, first.rank == Self.cached,
            first.offset < keyIndex.firstOffset(rank: BacklogEntry.unknownKey) ?? .max
        else { return nil }
        return Offset(first.offset)
    }

    /// The first record that must be fetched before it, or later ones, can be delivered.
    var firstOffsetToRefetch: Offset? {
        let unknown = keyIndex.firstOffset(rank: BacklogEntry.unknownKey).map { max($0, ~$0) }
        return [unknown, ready.firstOffset(rank: Self.uncached)].compactMap { $0 }.min()
            .map { Offset($0) }
    }

    /// A dead record whose dead letter is not being written, preferring a cached one.
    var firstDead: BacklogEntry? { dead.first.flatMap { self[Offset($0.offset)] } }

    /// Returns whether another record is blocked by this acquired one.
    func blocksLaterRecord(_ entry: BacklogEntry) -> Bool {
        keyItem(of: entry).flatMap { keyIndex.firstOffset(rank: $0.rank, from: 0) } != nil
    }

    /// Ends the delay of at most `limit` records that are due.
    mutating func endDelays(wallClock: Int64, limit: Int) {
        for _ in 0..<limit {
            guard let first = delayed.first, first.rank <= wallClock,
                var entry = self[Offset(first.offset)]
            else { return }
            entry.dueAt = 0
            set(entry, isStored: false)
        }
    }

    // MARK: The cache

    func record(at offset: Offset) -> Record? { records[offset] }

    /// Like `set`, and also caches the entry's record.
    mutating func set(_ entry: BacklogEntry, caching record: Record, isStored: Bool) {
        var entry = entry
        entry.cachedBytes = Int32(clamping: record.size)
        records[entry.offset] = record
        set(entry, isStored: isStored)
    }

    /// Evicts records if more than `maxBytes` are cached, keeping ready ones unless they exceed half of that.
    mutating func evict(beyond maxBytes: Int) {
        guard cachedBytes > maxBytes else { return }
        let keepsReady = readyBytes <= maxBytes / 2
        for offset in records.keys.sorted() {
            guard var entry = self[offset], !(keepsReady && isReady(entry)) else { continue }
            entry.cachedBytes = 0
            set(entry, isStored: false)
        }
    }

    // MARK: Index maintenance

    private mutating func replace(at offset: Offset, with new: BacklogEntry?) {
        let old = self[offset]
        guard old != nil || new != nil else { return }
        if let old { index(old, isMember: false) }
        store(new, at: offset)
        let (oldBytes, newBytes) = (Int(old?.cachedBytes ?? 0), Int(new?.cachedBytes ?? 0))
        cachedBytes += newBytes - oldBytes
        if oldBytes > 0, newBytes == 0 { records[offset] = nil }
        let (oldKey, newKey) = (keyItem(of: old), keyItem(of: new))
        if oldKey != newKey {
            if let newKey { setKey(newKey, isMember: true) }
            if let oldKey { setKey(oldKey, isMember: false) }
        }
        if let new { index(new, isMember: true) }
    }

    private mutating func store(_ entry: BacklogEntry?, at offset: Offset) {
        let (number, bit) = (Self.page(of: offset), Self.bit(of: offset))
        var page = pages.removeValue(forKey: number) ?? Page()
        let (wasEmpty, position) = (page.mask == 0, (page.mask & (bit - 1)).nonzeroBitCount)
        if let entry, page.mask & bit != 0 {
            page.entries[position] = entry
        } else if let entry {
            page.entries.insert(entry, at: position)
            page.mask |= bit
            count += 1
        } else {
            page.entries.remove(at: position)
            page.entries.shrink()
            page.mask &= ~bit
            count -= 1
        }
        if page.mask != 0 { pages[number] = page }
        if wasEmpty || page.mask == 0 {
            pageIndex.set(Item(rank: 0, offset: number), isMember: wasEmpty)
        }
    }

    private mutating func index(_ entry: BacklogEntry, isMember: Bool) {
        let offset = entry.offset.rawValue
        switch entry.state {
        case .available where entry.dueAt > 0:
            delayed.set(Item(rank: entry.dueAt, offset: offset), isMember: isMember)
        case .available:
            if isReady(entry) { setReady(entry, isMember) }
        case .acquired(_, _, let until):
            locks.set(Item(rank: until.nanoseconds, offset: offset), isMember: isMember)
        case .dead(_, isBeingWritten: true):
            deadLettersInFlight += isMember ? 1 : -1
        case .dead:
            dead.set(cacheItem(of: entry), isMember: isMember)
        }
    }

    private func cacheItem(of entry: BacklogEntry) -> Item {
        Item(
            rank: entry.cachedBytes > 0 ? Self.cached : Self.uncached, offset: entry.offset.rawValue
        )
    }

    private func keyItem(of entry: BacklogEntry?) -> Item? {
        guard isOrderedByKey, let entry, entry.keyHash != BacklogEntry.noKey else { return nil }
        let offset = entry.offset.rawValue
        return Item(rank: entry.keyHash, offset: entry.consumer == nil ? offset : ~offset)
    }

    private func isReady(_ entry: BacklogEntry) -> Bool {
        guard entry.isAvailable, entry.dueAt <= 0 else { return false }
        guard let item = keyItem(of: entry) else { return true }
        return item.rank != BacklogEntry.unknownKey
            && keyIndex.firstOffset(rank: item.rank) == item.offset
    }

    private mutating func setReady(_ entry: BacklogEntry, _ isMember: Bool) {
        guard ready.set(cacheItem(of: entry), isMember: isMember) else { return }
        readyBytes += isMember ? Int(entry.cachedBytes) : -Int(entry.cachedBytes)
    }

    /// Updates `keyIndex`, and moves readiness if the key's first entry changes.
    private mutating func setKey(_ item: Item, isMember: Bool) {
        let before = keyIndex.firstOffset(rank: item.rank)
        keyIndex.set(item, isMember: isMember)
        let after = keyIndex.firstOffset(rank: item.rank)
        guard before != after else { return }
        for case let offset? in [before, after] {
            if let entry = self[Offset(offset)] { setReady(entry, isReady(entry)) }
        }
    }
}
