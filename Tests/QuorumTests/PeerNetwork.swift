import Configuration
import Essentials
import NIOCore
import Quorum
import Raft
import Synchronization

/// An in-process network between the nodes of one test.
final class PeerNetwork: Sendable {
    private struct State {
        var nodes: [Endpoint: (node: QuorumNode, listener: Int)] = [:]
        var lastListener = 0
        var peers: [NetworkPeers] = []
    }

    private let state = Mutex(State())

    /// Binds a node to an address until the returned listener is stopped.
    func listen(_ node: QuorumNode, at address: Endpoint) -> Listener {
        state.withLock { state in
            state.lastListener += 1
            state.nodes[address] = (node, state.lastListener)
            return Listener(network: self, address: address, number: state.lastListener)
        }
    }

    /// A node bound to an address.
    struct Listener {
        fileprivate let network: PeerNetwork
        fileprivate let address: Endpoint
        fileprivate let number: Int

        /// Breaks all connections to the address; from then on they are refused.
        func stop() async {
            let peers = network.state.withLock { state in
                if state.nodes[address]?.listener == number { state.nodes[address] = nil }
                return state.peers
            }
            for peer in peers {
                try? await peer.eventLoop.submit { [number] in peer.disconnect(from: number) }.get()
            }
        }
    }

    fileprivate func add(_ peers: NetworkPeers) {
        state.withLock { $0.peers.append(peers) }
    }

    fileprivate func node(at address: Endpoint) -> (node: QuorumNode, listener: Int)? {
        state.withLock { $0.nodes[address] }
    }
}

/// One node's transport.
///
/// `@unchecked Sendable`: all state is touched on `eventLoop` only.
final class NetworkPeers: QuorumPeers, @unchecked Sendable {
    private struct InFlightRequest {
        let listener: Int
        let timeout: Scheduled<Void>
        let completion: @Sendable (Result<PeerResponse, Failure>) -> Void
    }

    private let network: PeerNetwork
    private let clusterID: String
    fileprivate let eventLoop: any EventLoop
    /// The listener to which each connection leads.
    private var connections: [NodeID: Int] = [:]
    private var inFlightRequests: [Int: InFlightRequest] = [:]
    private var lastRequestNumber = 0
    var onDisconnect: ((NodeID) -> Void)?

    init(_ network: PeerNetwork, clusterID: String, eventLoop: any EventLoop) {
        self.network = network
        self.clusterID = clusterID
        self.eventLoop = eventLoop
        network.add(self)
    }

    func sendRequest(
        _ peer: NodeID, at address: Endpoint, _ request: PeerRequest, timeout: Duration,
        completion: @escaping @Sendable (Result<PeerResponse, Failure>) -> Void
    ) {
        eventLoop.preconditionInEventLoop()
        guard let (node, listener) = network.node(at: address) else {
            var failure = Failure(
                status: .unavailable, "connection refused by \(address)", isUnprocessed: true)
            failure.isConnectionRefused = true
            return eventLoop.execute { [failure] in completion(.failure(failure)) }
        }
        connections[peer] = listener
        lastRequestNumber += 1
        let number = lastRequestNumber
        let timeout = eventLoop.scheduleTask(in: .nanoseconds(timeout.nanoseconds)) {
            self.end(number, .failure(Failure(status: .deadlineExceeded, "timed out")))
        }
        inFlightRequests[number] = InFlightRequest(
            listener: listener, timeout: timeout, completion: completion)
        node.eventLoop.execute { [clusterID] in
            node.receive(request, clusterID: clusterID) { result in
                self.eventLoop.execute { self.end(number, result) }
            }
        }
    }

    private func end(_ number: Int, _ result: Result<PeerResponse, Failure>) {
        guard let inFlight = inFlightRequests.removeValue(forKey: number) else { return }
        inFlight.timeout.cancel()
        inFlight.completion(result)
    }

    fileprivate func disconnect(from listener: Int) {
        let lost = connections.filter { $0.value == listener }.keys.sorted()
        for peer in lost { connections[peer] = nil }
        for (number, inFlight) in inFlightRequests where inFlight.listener == listener {
            end(number, .failure(Failure(status: .unavailable, "the connection broke")))
        }
        for peer in lost { onDisconnect?(peer) }
    }

    func close() {
        connections = [:]
        for number in inFlightRequests.keys.sorted() {
            end(number, .failure(Failure(status: .unavailable, "the connection is closed")))
        }
    }
}
