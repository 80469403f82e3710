import Configuration
import Essentials
import Glibc

/// Selects the preferred read replica for a consumer (KIP-392).
///
/// Weighted rendezvous hashing keeps a consumer on the same replica while the load is steady, and moves only some
/// consumers, never all at once, off a replica that gets busier.
struct ReplicaSelection {
    struct Candidate {
        var id: NodeID
        var rack: String?
        /// The record bytes per second that clients read from the broker.
        var servedBytes: Int64 = 0
    }

    var policy: ReplicaSelectorPolicy
    var leader: Candidate
    /// The in-sync followers with recent contact.
    var followers: [Candidate]

    /// Below this many bytes per second, differences in load do not matter.
    private static let negligibleLoad = 16e6
    /// A leader that serves this many more bytes per second than a follower may redirect consumers to other racks.
    private static let overloadThreshold: Int64 = 64_000_000

    /// Returns the replica for a consumer in `rack`; `reader` is a hash that identifies the consumer.
    func selectReplica(for rack: String, reader: UInt64) -> NodeID {
        switch policy {
        case .leader:
            return leader.id
        case .rackAware:
            guard leader.rack != rack else { return leader.id }
            return weightedChoice(from: followers.filter { $0.rack == rack }, reader) { _ in 1 }
        case .adaptive:
            let all = [leader] + followers
            let sameRack = all.filter { $0.rack == rack }
            return weightedChoice(from: sameRack.isEmpty && isOverloaded ? all : sameRack, reader) {
                candidate in
                1 / (Double(max(0, candidate.servedBytes)) + Self.negligibleLoad)
            }
        }
    }

    private var isOverloaded: Bool {
        guard let least = followers.map(\.servedBytes).min() else { return false }
        return leader.servedBytes / 2 > least && leader.servedBytes - Self.overloadThreshold > least
    }

    /// Returns the leader if there are no candidates.
    private func weightedChoice(
        from candidates: [Candidate], _ reader: UInt64, weight: (Candidate) -> Double
    ) -> NodeID {
        let drawn = candidates.min { one, other in
            Self.score(reader, one.id) / weight(one)
                < Self.score(reader, other.id) / weight(other)
        }
        return drawn?.id ?? leader.id
    }

    /// Exponentially distributed, so that each candidate wins in proportion to its weight.
    private static func score(_ reader: UInt64, _ candidate: NodeID) -> Double {
        // SplitMix64.
        let id = UInt64(bitPattern: Int64(candidate.rawValue))
        var mixed = reader ^ (id &* 0x9E37_79B9_7F4A_7C15)
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        mixed ^= mixed >> 31
        return -log((Double(mixed >> 11) + 1) / Double(1 << 53))
    }
}
