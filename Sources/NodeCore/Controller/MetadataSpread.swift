import AdminProtos
package import Essentials
import HashTreeCollections
import Metadata
import RPC

/// Waits for the brokers to know what was changed in the metadata.
///
/// Clients of Kafka's protocol that have changed something ask any broker about it next, and some give up if that has
/// not heard of it yet.
package struct MetadataSpread: Sendable {
    package let local: NodeID
    package let metadata: BrokerMetadata
    package let peers: BrokerPeers
    package let forwarder: ActiveControllerForwarder

    package init(local: NodeID, metadata: BrokerMetadata, peers: BrokerPeers, forwarder: ActiveControllerForwarder) {
        self.local = local
        self.metadata = metadata
        self.peers = peers
        self.forwarder = forwarder
    }

    /// How long at most; a broker that is silent does not hold up everybody for longer.
    private static let patience = Duration.seconds(2)
    private static let pause = Duration.milliseconds(5)

    /// Returns when all brokers that serve know what is committed now.
    package func untilAllKnow() async {
        let deadline = SystemClock.now + Self.patience
        let look: WireShowMetadataResponse? = try? await forwarder.call(
            MethodPath.showMetadata, WireShowMetadataRequest(), timeout: Self.patience)
        guard let end = look.map({ Offset($0.offset) }) else { return }
        while metadata.current.nextOffset < end {
            guard await pause(before: deadline) else { return }
        }
        await withTaskGroup(of: Void.self) { group in
            for broker in metadata.current.brokers.values
            where broker.id != local && !broker.fenced {
                group.addTask { await wait(for: broker, toKnow: end, before: deadline) }
            }
        }
    }

    private func wait(
        for broker: BrokerRegistration, toKnow end: Offset, before deadline: MonotonicTime
    ) async {
        repeat {
            let answer: WireDescribeNodeResponse? = try? await peers.client(for: broker).call(
                MethodPath.describeNode, WireDescribeNodeRequest(),
                timeout: deadline - SystemClock.now)
            // Who can't be asked is asked by no client either.
            guard let answer, answer.metadataOffset < end.rawValue else { return }
        } while await pause(before: deadline)
    }

    /// - Returns: whether there is time left.
    private func pause(before deadline: MonotonicTime) async -> Bool {
        try? await Task.sleep(for: Self.pause)
        return SystemClock.now < deadline && !Task.isCancelled
    }
}
