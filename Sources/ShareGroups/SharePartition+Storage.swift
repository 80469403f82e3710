import Coordination
import Essentials
import StateProtos
import SwiftProtobuf

/// A partition is stored as a header and, from metadata level 7 on, as backlog pages.
///
/// Below that level the header holds the whole backlog *inline*. A step writes only the changed pages (SG2), then the
/// header. SG4: any prefix of those records is a valid state, so they need not share a batch. Consumers get no response
/// until all are committed, and `init(restoring:)` ignores entries at or above the stored `next`.
extension SharePartition {
    /// Which keys of `__share_group_state` the partition uses.
    struct Layout: Sendable {
        /// The slot of each stored page.
        ///
        /// SG2: keys contain the slot and not the page number, so the number of keys and tombstones is bounded by the
        /// largest backlog instead of growing with throughput.
        fileprivate var slots: [Int64: UInt32] = [:]
        /// Slots whose stored value is no longer needed.
        fileprivate var staleSlots: [UInt32] = []
        fileprivate var freeSlots: [UInt32] = []
        /// The slots found during loading, which `nextSlot` skips.
        fileprivate var loadedSlots: Set<UInt32> = []
        fileprivate var nextSlot: UInt32 = 0
        /// The stored header; `nil` if there is none, or if the pages may lack some of the backlog.
        fileprivate var header: WireQueuePartitionValue?

        var usedSlots: [UInt32] { (slots.values + staleSlots).sorted() }

        fileprivate mutating func slot(for page: Int64) -> UInt32 {
            let slot = slots[page] ?? staleSlots.popLast() ?? freeSlots.popLast() ?? newSlot()
            slots[page] = slot
            return slot
        }

        private mutating func newSlot() -> UInt32 {
            while loadedSlots.contains(nextSlot) { nextSlot += 1 }
            nextSlot += 1
            return nextSlot - 1
        }
    }

    /// The latest value of each of a partition's keys, during loading.
    struct Stored: Sendable {
        var header: ShareGroupRecord.Header?
        /// By slot; none is empty.
        var pages: [UInt32: [BacklogEntry]] = [:]
    }

    /// Restores a partition; acquired records stay acquired for a full lock duration.
    init(
        restoring header: ShareGroupRecord.Header, pages: [UInt32: [BacklogEntry]],
        _ settings: ShareGroupSettings, at time: CoordinatorTime
    ) {
        self.init(next: header.next, discarded: header.discarded, expired: header.expired)
        lastDelivery = time.now
        backlog.order(byKey: settings.isOrderedByKey)
        layout.loadedSlots = Set(pages.keys)
        if header.inline.isEmpty { layout.header = wireHeader }
        // Both exist if a coordinator failed while converting to pages; the pages are then newer.
        for entry in header.inline { restore(entry, settings, at: time) }
        let ordered = pages.map { (page: Backlog.page(of: $1[0].offset), slot: $0, entries: $1) }
            .sorted { ($0.page, $0.slot) < ($1.page, $1.slot) }
        for (page, slot, entries) in ordered {
            // Two slots hold the same page only if a record between them was unreadable; merge them.
            if let other = layout.slots.updateValue(slot, forKey: page) {
                layout.staleSlots.append(other)
                backlog.changedPages.insert(page)
            }
            for entry in entries { restore(entry, settings, at: time) }
        }
        hasChanged = !backlog.changedPages.isEmpty
    }

    private mutating func restore(
        _ entry: BacklogEntry, _ settings: ShareGroupSettings, at time: CoordinatorTime
    ) {
        guard entry.offset < next else {
            backlog.changedPages.insert(Backlog.page(of: entry.offset))
            return
        }
        var entry = entry
        if case .acquired(let worker, let since, _) = entry.state {
            entry.state = .acquired(
                by: worker, since: since, until: time.now + settings.lockDuration)
        }
        backlog.set(entry, isStored: false)
    }

    private var wireHeader: WireQueuePartitionValue {
        .with { ($0.nextOffset, $0.discarded, $0.expired) = (next.rawValue, discarded, expired) }
    }

    /// Returns the records that bring the stored state up to date, in write order.
    mutating func takeRecords(_ key: ShareGroupRecord.Key, usesPages: Bool) -> [StoredRecord] {
        var header = wireHeader
        var changed = backlog.changedPages
        backlog.changedPages = []
        guard usesPages else {
            header.unfinished = runs(of: backlog.entries(), isInline: true)
            layout.header = nil
            return [key.header(header)]
        }
        if layout.header == nil { changed.formUnion(backlog.pageNumbers) }
        let pages = changed.sorted().map { (number: $0, entries: backlog.entries(inPage: $0)) }
        for page in pages where page.entries.isEmpty {
            if let slot = layout.slots.removeValue(forKey: page.number) {
                layout.staleSlots.append(slot)
            }
        }
        var records: [StoredRecord] = []
        for page in pages where !page.entries.isEmpty {
            var value = WireQueuePageValue()
            value.unfinished = runs(of: page.entries, isInline: false)
            records.append(key.page(layout.slot(for: page.number), value))
        }
        records += layout.staleSlots.map { key.page($0, nil) }
        layout.freeSlots += layout.staleSlots
        layout.staleSlots = []
        if layout.header != header { records.append(key.header(header)) }
        layout.header = header
        return records
    }

    /// Run-length encodes consecutive entries with the same stored state.
    private func runs(of entries: [BacklogEntry], isInline: Bool) -> [WireUnfinishedRange] {
        var runs: [WireUnfinishedRange] = []
        var successor: BacklogEntry?
        for var entry in entries {
            entry.cachedBytes = 0
            // Omit what can be read from the record itself: it would split the inline runs, which every step rewrites.
            if isInline, entry.deliveryCount == 0 { entry.dueAt = 0 }
            if isInline || !backlog.isOrderedByKey { entry.keyHash = BacklogEntry.unknownKey }
            if entry == successor {
                runs[runs.count - 1].count += 1
            } else {
                runs.append(WireUnfinishedRange(entry))
            }
            entry.offset += 1
            successor = entry
        }
        return runs
    }
}
