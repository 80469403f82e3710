import Configuration
import Controller
import Essentials
import Logging
import Metadata
import NIOCore
import NodeCore
import RPC

/// Probes every other active broker at its advertised address, so that the controller can decide readiness (C16).
///
/// `@unchecked Sendable`: all state is confined to the control loop.
final class PeerProber: @unchecked Sendable {
    private enum Outcome {
        case reached
        case failed(since: MonotonicTime, reason: String)
    }

    private struct Peer {
        let broker: BrokerRegistration
        /// A dedicated connection, so that probes never queue behind records.
        var client: RPCClient?
        var outcome: Outcome?
        /// `nil` while a probe is in flight.
        var nextProbe: MonotonicTime? = .zero
    }

    /// The probe interval for a reachable broker; others are probed on every call of `probe`.
    private static let interval = Duration.seconds(2)

    private let configuration: NodeConfiguration
    private let clusterID: String
    private let eventLoop: any EventLoop
    private let credentials: CallCredentials
    private let logger: Logger
    private var peers: [NodeID: Peer] = [:]

    init(
        _ configuration: NodeConfiguration, clusterID: String, eventLoop: any EventLoop,
        credentials: CallCredentials, logger: Logger
    ) {
        self.configuration = configuration
        self.clusterID = clusterID
        self.eventLoop = eventLoop
        self.credentials = credentials
        self.logger = logger
    }

    var results: [NodeID: BrokerReport.Probe] {
        peers.compactMapValues { peer -> BrokerReport.Probe? in
            switch peer.outcome {
            case nil: nil
            case .reached: BrokerReport.Probe(epoch: peer.broker.epoch, isReached: true)
            case .failed: BrokerReport.Probe(epoch: peer.broker.epoch, isReached: false)
            }
        }
    }

    /// Returns findings for the brokers that have been unreachable for a session timeout, by when a dead one is fenced.
    func problems(now: MonotonicTime) -> [String] {
        peers.sorted { $0.key < $1.key }.compactMap { id, peer -> String? in
            guard case .failed(let since, let reason) = peer.outcome,
                now - since >= configuration.brokerSessionTimeout
            else { return nil }
            return "it has not reached broker \(id) at \(peer.broker.host):\(peer.broker.port) for "
                + "\((now - since).components.seconds) s (\(reason)); check advertised.listeners of "
                + "broker \(id), DNS and firewalls"
        }
    }

    /// Sends the probes that are due, and forgets brokers that are not listed any more.
    func probe(_ brokers: [BrokerRegistration], now: MonotonicTime) {
        eventLoop.preconditionInEventLoop()
        var former = peers
        peers = [:]
        for broker in brokers where broker.id != configuration.nodeID {
            let isKnown = former[broker.id]?.broker.epoch == broker.epoch
            peers[broker.id] =
                isKnown ? former.removeValue(forKey: broker.id) : Peer(broker: broker)
            if let due = peers[broker.id]?.nextProbe, due <= now { send(to: broker, now: now) }
        }
        for (_, peer) in former.sorted(by: { $0.key < $1.key }) { peer.client?.close() }
    }

    func stop() { probe([], now: .zero) }

    private func send(to broker: BrokerRegistration, now: MonotonicTime) {
        let client =
            peers[broker.id]?.client
            ?? RPCClient(
                host: broker.host, port: broker.port, eventLoop: eventLoop,
                credentials: credentials, logger: logger)
        peers[broker.id]?.client = client
        peers[broker.id]?.nextProbe = nil
        let timeout = max(Self.interval, configuration.brokerSessionTimeout / 2)
        ProbeHandler.probe(broker, of: clusterID, over: client, timeout: timeout) {
            [self] failure in
            // An expected race: the broker was fenced or has registered again meanwhile.
            guard let peer = peers[broker.id], peer.client === client else { return }
            peers[broker.id] = updated(peer, failure: failure, sentAt: now)
        }
    }

    private func updated(_ peer: Peer, failure: Failure?, sentAt: MonotonicTime) -> Peer {
        var peer = peer
        let metadata: Logger.Metadata = [
            "broker": "\(peer.broker.id)", "address": "\(peer.broker.host):\(peer.broker.port)",
        ]
        guard let failure else {
            if case .failed = peer.outcome {
                logger.info("a broker is reachable again", metadata: metadata)
            }
            peer.outcome = .reached
            peer.nextProbe = sentAt + Self.interval
            return peer
        }
        if case .failed(let since, _) = peer.outcome {
            peer.outcome = .failed(since: since, reason: failure.message)
        } else {
            logger.info(
                "a broker is unreachable at its advertised address: \(failure.message)",
                metadata: metadata)
            peer.outcome = .failed(since: sentAt, reason: failure.message)
        }
        // The next probe resolves the name again.
        peer.client?.close()
        peer.client = nil
        peer.nextProbe = .zero
        return peer
    }
}
