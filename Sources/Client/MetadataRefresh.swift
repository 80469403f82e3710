/// The state of one metadata refresh, which may query several brokers.
///
/// A broker that is partitioned from the controllers returns stale metadata. The round therefore continues until a
/// broker with recent controller contact has responded, or all known brokers have been queried.
struct MetadataRefresh: Sendable, Equatable {
    /// Distinguishes this round's responses from late responses of earlier rounds.
    let number: Int
    private(set) var queried: Set<BrokerAddress> = []
    private(set) var responded: Set<BrokerAddress> = []
    /// Whether a broker with recent controller contact has responded.
    private(set) var isConfirmed = false
    private var inFlight = 0

    init(number: Int = 0) {
        self.number = number
    }

    /// Whether there is nothing to wait for, unless `next` returns more brokers.
    var isComplete: Bool { isConfirmed || inFlight == 0 }

    /// Returns the brokers to query next, doubling the total each time.
    ///
    /// Usually one request suffices, and a few unresponsive brokers do not delay the round for long.
    mutating func next(of candidates: [BrokerAddress]) -> [BrokerAddress] {
        guard inFlight == 0, !isConfirmed else { return [] }
        let next = candidates.filter { !queried.contains($0) }.prefix(max(1, queried.count))
        queried.formUnion(next)
        inFlight = next.count
        return Array(next)
    }

    mutating func recordResponse(_ address: BrokerAddress, isConfirmed: Bool) {
        inFlight -= 1
        responded.insert(address)
        if isConfirmed { self.isConfirmed = true }
    }

    mutating func recordFailure() {
        inFlight -= 1
    }

    /// Decides whether to trust the end offset from a leader without recent controller contact.
    ///
    /// Call this only if the round found no leader with a newer epoch.
    func endOffsetDecision(among brokers: some Sequence<BrokerAddress>) -> EndOffsetDecision {
        // There is an active controller, so the leader will soon regain contact or be replaced.
        if isConfirmed { return .undecided(unreachable: []) }
        let unreachable = brokers.filter { !responded.contains($0) }
        return unreachable.isEmpty && !responded.isEmpty
            ? .agreed : .undecided(unreachable: unreachable)
    }
}

/// Whether to trust the end offset from a leader without recent controller contact.
enum EndOffsetDecision: Equatable {
    /// All brokers responded, none knows a newer leader, and there is no controller to elect one.
    case agreed
    /// There may be a newer leader, which the unreachable brokers might know.
    case undecided(unreachable: [BrokerAddress])
}
