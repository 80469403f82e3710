internal import Coordination
package import Essentials
internal import Records

extension QueuePartition {
    /// What can be done with the entries, until one of them changes or `validUntil` is there.
    struct Survey: Sendable {
        /// The places of those that may be handed out now.
        var ready: ArraySlice<Int> = []
        /// The first that could be, or has to be known for others to be, and has to be read first.
        var missing: Offset?
        /// The places of those whose dead letters can be written.
        var dead: [Int] = []
        /// The first dead one that has to be read for that.
        var missingDead: Offset?
        /// When the first lock runs out.
        var lockEnd = MonotonicTime.distantFuture
        /// When a record's time comes.
        var dueTime = MonotonicTime.distantFuture

        var validUntil: MonotonicTime { min(lockEnd, dueTime) }
    }

    func survey(isOrderedByKey: Bool, at time: Moment) -> Survey {
        // Single fields are read, since a copy of each entry would cost more than all else.
        var survey = Survey()
        // The keys that a worker has, or that an earlier record has which is not done.
        var busy: Set<Int> = []
        for index in entries.indices {
            switch entries[index].state {
            case .available, .accepted: break
            case .held:
                survey.lockEnd = min(survey.lockEnd, entries[index].lockEnd)
                guard isOrderedByKey else { break }
                if entries[index].traits == nil {
                    survey.missing = survey.missing ?? entries[index].offset
                }
                if let key = entries[index].traits?.keyHash { busy.insert(key) }
            case .dead where entries[index].isBeingBuried: break
            case .dead where entries[index].record != nil: survey.dead.append(index)
            case .dead: survey.missingDead = survey.missingDead ?? entries[index].offset
            }
        }
        guard survey.missing == nil else { return survey }
        var ready: [Int] = []
        for index in entries.indices {
            if isOrderedByKey {
                guard let traits = entries[index].traits else {
                    // Any record behind it may have the same key.
                    survey.missing = survey.missing ?? entries[index].offset
                    break
                }
                if let key = traits.keyHash, !busy.insert(key).inserted { continue }
            }
            guard case .available = entries[index].state else { continue }
            let earliest = entries[index].earliest
            if earliest > time.wallClock {
                // The wall clock may step, so it is looked at again within a second.
                let wait = min(1_000, earliest - max(0, time.wallClock))
                survey.dueTime = min(survey.dueTime, time.now + .milliseconds(wait))
            } else if entries[index].record == nil {
                survey.missing = survey.missing ?? entries[index].offset
            } else {
                ready.append(index)
            }
        }
        survey.ready = ready[...]
        return survey
    }

    /// Whether more is to be read, with these records ready.
    func wantsMore(_ survey: Survey, below maxBytes: Int) -> Bool {
        // A read unpacks whole batches, so it waits until there is room for a thousand records.
        entries.count <= Self.maxEntries - 1_000 && survey.ready.count < 1_000
            && survey.ready.reduce(0) { $0 + (entries[$1].record?.size ?? 0) } < maxBytes
    }

    // MARK: For people who look

    /// Records that follow each other and that a worker got together.
    package struct Held: Equatable, Sendable {
        package var offset: Offset
        package var count: Int
        package var worker: String
        /// Milliseconds since 1970.
        package var since: Int64
        package var deliveries: Int32
    }

    /// All below is done.
    package var start: Offset { entries.first?.offset ?? next }
    package var unfinishedCount: Int { entries.count }

    /// How many records are known to wait for their time.
    package func delayedCount(wallClock: Int64) -> Int {
        entries.count { $0.state == .available && $0.earliest > wallClock }
    }

    package var held: [Held] {
        runs.compactMap { first, count in
            guard case .held(let worker, let since) = first.state else { return nil }
            return Held(
                offset: first.offset, count: count, worker: worker, since: since,
                deliveries: first.deliveries)
        }
    }

    /// The entries, with those together that follow each other and of which the same is written down.
    var runs: [(first: Entry, count: Int)] {
        var runs: [(first: Entry, count: Int)] = []
        var start = 0
        for end in entries.indices.lazy.map({ $0 + 1 }) {
            if end < entries.count, entries[end].offset == entries[end - 1].offset + 1,
                entries[end].deliveries == entries[start].deliveries,
                entries[end].dueAt == entries[start].dueAt,
                entries[end].state == entries[start].state
            {
                continue
            }
            runs.append((entries[start], end - start))
            start = end
        }
        return runs
    }
}
