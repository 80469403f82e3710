package import Configuration
package import Essentials
package import NIOCore
package import Raft

/// A request between metadata replicas: a Raft request, plus the fields that only the drivers need.
package struct PeerRequest: Sendable, Hashable {
    package enum Content: Sendable, Hashable {
        case raft(RaftRequest)
        /// A voter reports a changed address to the leader of this epoch.
        case updateVoter(Voter, epoch: LeaderEpoch)
    }

    package var content: Content
    /// The sender's address, in a BeginQuorumEpoch request.
    package var leaderEndpoint: Endpoint?
    /// The response size limit of a Fetch or FetchSnapshot request.
    package var maxBytes = 0
    /// The metadata levels that the sender of a fetch supports.
    package var metadataLevels: ClosedRange<Int32>?

    package init(
        _ content: Content, leaderEndpoint: Endpoint? = nil, maxBytes: Int = 0,
        metadataLevels: ClosedRange<Int32>? = nil
    ) {
        self.content = content
        self.leaderEndpoint = leaderEndpoint
        self.maxBytes = maxBytes
        self.metadataLevels = metadataLevels
    }
}

/// A response between metadata replicas, with the payload that the state machine does not see.
package struct PeerResponse: Sendable, Hashable {
    package enum Content: Sendable, Hashable {
        /// A fetch response omits its batch spans; the receiver derives them from `bytes`.
        case raft(RaftResponse)
        case updateVoter(EpochResponse)
    }

    package var content: Content
    /// Record batches, or a snapshot chunk.
    package var bytes: ByteBuffer
    /// The address of the leader that `content` names, if the responder knows it.
    package var leaderEndpoint: Endpoint?

    package init(
        _ content: Content, bytes: ByteBuffer = ByteBuffer(), leaderEndpoint: Endpoint? = nil
    ) {
        self.content = content
        self.bytes = bytes
        self.leaderEndpoint = leaderEndpoint
    }
}

/// The transport to the other replicas; it is called, and calls back, on the node's event loop.
package protocol QuorumPeers: AnyObject {
    /// Called when an established connection to a replica has ended.
    var onDisconnect: ((NodeID) -> Void)? { get set }

    /// Sends a request to a replica.
    ///
    /// - Parameters:
    ///   - peer: identifies the connection, which is reopened if the address has changed.
    ///   - completion: called once.
    func sendRequest(
        _ peer: NodeID, at address: Endpoint, _ request: PeerRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<PeerResponse, Failure>) -> Void)

    /// Closes all connections, and fails the requests in flight.
    func close()
}
