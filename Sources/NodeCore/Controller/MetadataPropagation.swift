import AdminProtos
package import Essentials
import HashTreeCollections
package import Metadata
import RPC

/// Waits for a metadata change to reach all brokers.
///
/// After a change, Kafka clients query any broker, and some fail if that broker has not applied the change yet.
package struct MetadataPropagation: Sendable {
    package let local: NodeID
    package let metadata: @Sendable () -> MetadataImage
    package let peers: BrokerPeers
    package let forwarder: ActiveControllerForwarder

    package init(
        local: NodeID, metadata: @escaping @Sendable () -> MetadataImage, peers: BrokerPeers,
        forwarder: ActiveControllerForwarder
    ) {
        self.local = local
        self.metadata = metadata
        self.peers = peers
        self.forwarder = forwarder
    }

    /// Limits the delay that an unresponsive broker causes.
    private static let timeout = Duration.seconds(2)
    private static let pollInterval = Duration.milliseconds(5)

    /// Returns when this node and all unfenced brokers have applied the committed metadata, or after the timeout.
    package func waitForAllBrokers() async {
        let deadline = SystemClock.now + Self.timeout
        let committed: WireShowMetadataResponse? = try? await forwarder.call(
            MethodPath.showMetadata, WireShowMetadataRequest(), timeout: Self.timeout)
        guard let end = committed.map({ Offset($0.offset) }) else { return }
        while metadata().nextOffset < end {
            guard await sleepUntilNextPoll(before: deadline) else { return }
        }
        await withTaskGroup(of: Void.self) { group in
            for broker in metadata().brokers.values
            where broker.id != local && !broker.fenced {
                group.addTask { await wait(for: broker, toReach: end, before: deadline) }
            }
        }
    }

    private func wait(
        for broker: BrokerRegistration, toReach end: Offset, before deadline: MonotonicTime
    ) async {
        repeat {
            let response: WireDescribeNodeResponse? = try? await peers.client(for: broker).call(
                MethodPath.describeNode, WireDescribeNodeRequest(),
                timeout: deadline - SystemClock.now)
            // Clients cannot query an unreachable broker either.
            guard let response, response.metadataOffset < end.rawValue else { return }
        } while await sleepUntilNextPoll(before: deadline)
    }

    /// Sleeps for one poll interval, and returns whether there is time left.
    private func sleepUntilNextPoll(before deadline: MonotonicTime) async -> Bool {
        try? await Task.sleep(for: Self.pollInterval)
        return SystemClock.now < deadline && !Task.isCancelled
    }
}
