import Configuration
import Essentials
import Raft

/// The addresses of the other replicas.
///
/// They come from the voter set, from messages that name a leader, and from the bootstrap servers, which have pseudo
/// ids below -1.
struct PeerAddresses {
    /// Bounds the memory that a misbehaving peer can take up.
    private static let maxLearned = 1_000
    private static let maxHostBytes = 1_024
    /// The pseudo id of the first bootstrap server; the others count down from it.
    private static let firstBootstrapID: Int32 = -2
    /// The number of failures at a voter's address before the bootstrap servers are tried.
    private static let maxDirectAttempts = 3

    private let local: NodeID
    private let listener: Endpoint?
    private let bootstrapServers: [Endpoint]
    /// The addresses that leaders have reported; they override the voter set.
    private var learnedEndpoints: [NodeID: Endpoint] = [:]
    /// The number of consecutive failed vote requests, per voter.
    private var failedAttempts: [NodeID: Int] = [:]
    /// The current voter set, by id.
    private var voters: [NodeID: Voter] = [:]
    /// The time of the last contact with each voter.
    private(set) var contacts: [NodeID: MonotonicTime] = [:]

    init(local: NodeID, listener: Endpoint?, bootstrapServers: [Endpoint]) {
        self.local = local
        self.listener = listener
        self.bootstrapServers = bootstrapServers
    }

    /// The pseudo ids of the bootstrap servers, in order.
    var bootstrapIDs: [NodeID] {
        bootstrapServers.indices.map { NodeID(Self.firstBootstrapID - Int32($0)) }
    }

    /// Returns a replica's address: the one that it reported as leader, or else the one in the voter set.
    func address(of id: NodeID, in set: VoterSet?) -> Endpoint? {
        if id == local, let listener { return listener }
        if id.rawValue < 0 {
            let index = Int(Self.firstBootstrapID) - Int(id.rawValue)
            return bootstrapServers.indices.contains(index) ? bootstrapServers[index] : nil
        }
        return learnedEndpoints[id] ?? set?[id].map { Endpoint(host: $0.host, port: $0.port) }
    }

    /// Whether an address from a message is well-formed.
    static func isUsable(_ endpoint: Endpoint) -> Bool {
        (1...maxHostBytes).contains(endpoint.host.utf8.count)
            && (1...65_535).contains(endpoint.port)
    }

    /// Records the address that a leader reported.
    mutating func learn(_ endpoint: Endpoint, of leader: NodeID) {
        guard leader >= 0, leader != local, Self.isUsable(endpoint) else { return }
        if learnedEndpoints[leader] == nil, learnedEndpoints.count >= Self.maxLearned {
            learnedEndpoints = [:]
        }
        learnedEndpoints[leader] = endpoint
    }

    /// Applies a new voter set; a changed entry overrides the learned address.
    mutating func updateVoters(_ set: [Voter]) {
        for voter in set where voters[voter.id] != voter { learnedEndpoints[voter.id] = nil }
        voters = Dictionary(uniqueKeysWithValues: set.map { ($0.id, $0) })
    }

    /// Records contact with a voter; other ids are ignored, because they are unbounded.
    mutating func recordContact(with id: NodeID, at now: MonotonicTime) {
        if voters[id] != nil { contacts[id] = now }
    }

    // MARK: Locating a voter

    /// Returns where to send a vote request for `voter`: normally the voter itself.
    ///
    /// An unreachable voter may have moved to a bootstrap server's address. The request names the voter, so other
    /// replicas reject it.
    func destination(for voter: NodeID) -> NodeID {
        let servers = bootstrapIDs
        guard voter >= 0, let failures = failedAttempts[voter], failures >= Self.maxDirectAttempts,
            !servers.isEmpty
        else { return voter }
        let turn = failures % (servers.count + 1)
        return turn == 0 ? voter : servers[turn - 1]
    }

    /// Records that the voter responded at the address of `destination`.
    mutating func recordVoteResponse(_ voter: NodeID, at destination: NodeID, in set: VoterSet?) {
        failedAttempts[voter] = nil
        guard destination != voter, let address = address(of: destination, in: set) else { return }
        learnedEndpoints[voter] = address
    }

    mutating func recordVoteFailure(_ voter: NodeID) {
        failedAttempts[voter, default: 0] &+= 1
    }
}
