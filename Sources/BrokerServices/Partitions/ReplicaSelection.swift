import Configuration
import Essentials
import Glibc

/// Which replica a leader sends a reader to (KIP-392).
///
/// The same reader is sent to the same replica as long as little changes, and when one gets busier it is left by some
/// of its readers, never by all at once: each reader draws a number for each replica, the same ones every time, and
/// takes the replica with the best number for its weight (weighted rendezvous hashing).
struct ReplicaSelection {
    struct Candidate {
        var id: NodeID
        var rack: String?
        /// Record bytes that clients read from that broker, a second.
        var servedBytes: Int64 = 0
    }

    var policy: ReplicaSelectorPolicy
    var leader: Candidate
    /// Those that are in sync and have been heard of lately.
    var followers: [Candidate]

    /// Below so many bytes a second it makes no difference which of two brokers has more to do.
    private static let idleBytes = 16e6
    /// A leader whose readers get so many more bytes than those of another replica may have its readers go to
    /// other racks.
    private static let overload: Int64 = 64_000_000

    /// - Parameter reader: tells readers apart.
    func choice(for rack: String, reader: UInt64) -> NodeID {
        switch policy {
        case .leader:
            return leader.id
        case .rackAware:
            guard leader.rack != rack else { return leader.id }
            return draw(from: followers.filter { $0.rack == rack }, reader) { _ in 1 }
        case .adaptive:
            let all = [leader] + followers
            let near = all.filter { $0.rack == rack }
            return draw(from: near.isEmpty && isOverloaded ? all : near, reader) { candidate in
                1 / (Double(max(0, candidate.servedBytes)) + Self.idleBytes)
            }
        }
    }

    private var isOverloaded: Bool {
        guard let least = followers.map(\.servedBytes).min() else { return false }
        return leader.servedBytes / 2 > least && leader.servedBytes - Self.overload > least
    }

    /// The leader if there are no candidates.
    private func draw(
        from candidates: [Candidate], _ reader: UInt64, weight: (Candidate) -> Double
    ) -> NodeID {
        let drawn = candidates.min { one, other in
            Self.number(reader, one.id) / weight(one)
                < Self.number(reader, other.id) / weight(other)
        }
        return drawn?.id ?? leader.id
    }

    /// Exponentially distributed, so that each candidate wins as often as its share of all weights says.
    private static func number(_ reader: UInt64, _ candidate: NodeID) -> Double {
        // SplitMix64.
        let id = UInt64(bitPattern: Int64(candidate.rawValue))
        var mixed = reader ^ (id &* 0x9E37_79B9_7F4A_7C15)
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        mixed ^= mixed >> 31
        return -log((Double(mixed >> 11) + 1) / Double(1 << 53))
    }
}
