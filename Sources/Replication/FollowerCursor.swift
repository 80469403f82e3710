package import Essentials

/// What a leader has sent in response to one fetch, and so where its next response starts (Raft's `nextIndex`).
///
/// A fetch with credit stays open after a response with records, so that new records are sent without waiting for the
/// follower's sync. The follower's reports return the credit. The response that exhausts it ends the fetch.
///
/// P25: the cursor never counts as progress. Only the follower's reports reach `PartitionLeader`.
package struct FollowerCursor: Sendable {
    /// The fetch that the follower would send after applying all responses so far.
    package private(set) var next: FollowerFetch
    /// The remaining bytes.
    private var credit: Int
    /// The responses that the follower has not reported yet, oldest first.
    private var inFlight: [(end: Offset, cost: Int)] = []

    /// The least that a response costs, which bounds the length of `inFlight`.
    package static let minCost = 1 << 10
    /// The most credit that a leader accepts.
    package static let maxCredit = 16 << 20

    /// - Parameter credit: how many bytes may be sent beyond the reported position; 0 for a single response.
    package init(_ fetch: FollowerFetch, credit: Int) {
        next = fetch
        self.credit = min(max(0, credit), Self.maxCredit)
    }

    /// Records a progress report that repeats the id of this fetch.
    package mutating func reported(_ report: FollowerFetch) {
        let count = inFlight.firstIndex { $0.end > report.position } ?? inFlight.count
        for response in inFlight[..<count] { credit += response.cost }
        inFlight.removeFirst(count)
        let sent = next
        next = report
        // The follower may have sent its high watermark before it received the newer one.
        next.highWatermark = max(sent.highWatermark, report.highWatermark)
        guard !inFlight.isEmpty else { return }
        next.position = sent.position
        next.lastFetchedEpoch = sent.lastFetchedEpoch
    }

    /// Records that the leader's high watermark and log start offset were sent; the follower does not acknowledge them.
    package mutating func sentOffsets(of leader: PartitionLeader) {
        next.highWatermark = leader.highWatermark
        next.logStartOffset = leader.logStartOffset
    }

    /// Records a response with the records from `next.position` up to `end`.
    ///
    /// - Returns: whether the fetch stays open.
    package mutating func sentRecords(
        upTo end: Offset, bytes: Int, by leader: PartitionLeader
    ) -> Bool {
        let cost = max(bytes, Self.minCost)
        // P25: a fetch stays open only after a record of the leader's own epoch. The follower applies a later response
        // only if its log ends in that epoch and at that offset, and such a log is a prefix of the leader's.
        // A throttled replica must ask for each response, because its own broker throttles it too.
        guard cost < credit, end > leader.epochStartOffset, !leader.isCopying(next.follower) else {
            return false
        }
        credit -= cost
        inFlight.append((end, cost))
        next.position = end
        next.lastFetchedEpoch = leader.leaderEpoch
        sentOffsets(of: leader)
        return true
    }
}
