import Configuration
import Essentials
import HashTreeCollections
package import Logging
import Metadata
package import NIOCore
package import NodeCore

/// A broker's connection to this controller; used on the control loop only.
protocol BrokerConnection {
    /// Unique among open connections.
    var connectionID: ObjectIdentifier { get }
    /// Whether the broker has stopped waiting for the response.
    var isClosed: Bool { get }
    /// Calls `body` when the connection closes, or in a later loop iteration if it is already closed.
    func whenConnectionEnds(_ body: @escaping @Sendable () -> Void)
}

/// Detects a dead broker process before its session expires, by probing its port when its connection closes.
///
/// "Connection refused" fences the broker immediately. Any other result may be a network fault or a busy machine, and
/// is left to the session timeout. Fencing a live broker only costs leader moves, and is limited to once per second per
/// broker. `@unchecked Sendable`: all state is confined to the control loop.
package final class BrokerFailureDetector: @unchecked Sendable {
    private struct Connection {
        var id: ObjectIdentifier
        var epoch: BrokerEpoch
    }

    /// The delay before each probe; a dying process may still accept connections, usually for a few milliseconds.
    private static let probeDelays: [TimeAmount] = [0, 2, 5, 10, 20, 50, 100, 300].map {
        .milliseconds($0)
    }
    private static let minFencingInterval: Duration = .seconds(1)

    private let controller: ActiveController
    private let eventLoop: any EventLoop
    private let logger: Logger
    private let probePort: PortProbe
    private var connections: [NodeID: Connection] = [:]
    private var lastFenced: [NodeID: MonotonicTime] = [:]
    private var isStopped = false

    /// - Parameter probePort: runs and completes on `eventLoop`.
    package init(
        controller: ActiveController, eventLoop: any EventLoop, logger: Logger,
        probePort: @escaping PortProbe
    ) {
        self.controller = controller
        self.probePort = probePort
        self.eventLoop = eventLoop
        self.logger = logger
    }

    /// Watches the connection on which the broker has just registered or sent a heartbeat.
    func recordContact(_ broker: NodeID, epoch: BrokerEpoch, over link: any BrokerConnection) {
        eventLoop.preconditionInEventLoop()
        guard !isStopped, !link.isClosed else { return }
        let connection = Connection(id: link.connectionID, epoch: epoch)
        if let known = connections[broker], known.id == connection.id, known.epoch == epoch {
            return
        }
        connections[broker] = connection
        link.whenConnectionEnds { [weak self] in self?.connectionClosed(connection, of: broker) }
    }

    /// Probes every active broker that has not contacted this controller yet.
    ///
    /// This quickly fences a broker that died together with the previous active controller.
    package func probeSilentBrokers() {
        eventLoop.preconditionInEventLoop()
        for broker in controller.committed.activeBrokers where connections[broker.id] == nil {
            probe(broker.id, epoch: broker.epoch, attempt: 0)
        }
    }

    package func stop() {
        isStopped = true
        connections = [:]
    }

    private func connectionClosed(_ connection: Connection, of broker: NodeID) {
        // The broker may have reconnected meanwhile.
        guard !isStopped, connections[broker]?.id == connection.id else { return }
        connections[broker] = nil
        guard controller.isActive else { return }
        probe(broker, epoch: connection.epoch, attempt: 0)
    }

    /// Probes fenced brokers too, because a restarted process cannot register while the old session lasts.
    private func probe(_ broker: NodeID, epoch: BrokerEpoch, attempt: Int) {
        guard !isStopped, controller.isActive, connections[broker] == nil,
            let registration = controller.committed.brokers[broker], registration.epoch == epoch
        else { return }
        if let last = lastFenced[broker], SystemClock.now - last < Self.minFencingInterval {
            let remaining = Self.minFencingInterval - (SystemClock.now - last)
            eventLoop.scheduleTask(in: .nanoseconds(max(0, remaining.nanoseconds))) {
                self.probe(broker, epoch: epoch, attempt: attempt)
            }
            return
        }
        probePort(Endpoint(host: registration.host, port: registration.port)) { [self] isClosed in
            if isClosed {
                if !registration.fenced {
                    logger.info(
                        "fencing a broker: its connection closed and its port refuses connections",
                        metadata: ["broker": "\(broker)"])
                    lastFenced[broker] = SystemClock.now
                }
                controller.fenceDeadBroker(broker, epoch: epoch)
            } else {
                let next = attempt + 1
                guard next < Self.probeDelays.count else { return }
                eventLoop.scheduleTask(in: Self.probeDelays[next]) {
                    self.probe(broker, epoch: epoch, attempt: next)
                }
            }
        }
    }
}
