import Configuration
import Essentials
import HashTreeCollections
package import Logging
import Metadata
package import NIOCore
package import NodeCore

/// The connection over which a broker speaks to this controller.
///
/// Used on the control loop only.
protocol BrokerConnection {
    /// Tells connections apart, for as long as they last.
    var connectionID: ObjectIdentifier { get }
    /// The broker does not wait for an answer any more.
    var isClosed: Bool { get }
    /// Calls `body` when the connection has ended, or in a later turn of the loop if it has already.
    func whenConnectionEnds(_ body: @escaping @Sendable () -> Void)
}

/// Notices that a broker's process is gone, by the connection over which it spoke.
///
/// When that connection ends, the broker's own port is asked. "Connection refused" means that
/// nothing listens there any more: it is fenced now. Anything else may be a lost connection or a
/// busy machine, and is left to the session timeout. Fencing a broker that is alive after all costs
/// a move of leaders, no more, so it is limited to one a second for each broker.
///
/// `@unchecked Sendable`: all state is touched on the control loop only.
package final class BrokerWatch: @unchecked Sendable {
    private struct Connection {
        var id: ObjectIdentifier
        var epoch: BrokerEpoch
    }

    /// The pauses before each question to a broker's port after its connection broke.
    ///
    /// A process that is dying may still accept connections at first, mostly for a few milliseconds.
    private static let probeDelays: [TimeAmount] = [0, 2, 5, 10, 20, 50, 100, 300].map {
        .milliseconds($0)
    }
    private static let pause: Duration = .seconds(1)

    private let controller: ActiveController
    private let eventLoop: any EventLoop
    private let logger: Logger
    private let probePort: PortProbe
    private var connections: [NodeID: Connection] = [:]
    private var lastFenced: [NodeID: MonotonicTime] = [:]
    private var isStopped = false

    /// - Parameter probePort: called and answered on `eventLoop`.
    package init(
        controller: ActiveController, eventLoop: any EventLoop, logger: Logger,
        probePort: @escaping PortProbe
    ) {
        self.controller = controller
        self.probePort = probePort
        self.eventLoop = eventLoop
        self.logger = logger
    }

    /// The broker spoke over this connection.
    func heard(_ broker: NodeID, epoch: BrokerEpoch, over link: any BrokerConnection) {
        eventLoop.preconditionInEventLoop()
        guard !isStopped, !link.isClosed else { return }
        let connection = Connection(id: link.connectionID, epoch: epoch)
        if let known = connections[broker], known.id == connection.id, known.epoch == epoch {
            return
        }
        connections[broker] = connection
        link.whenConnectionEnds { [weak self] in self?.ended(connection, of: broker) }
    }

    /// Asks the port of every serving broker that has not spoken to this controller yet.
    ///
    /// So a broker that died together with the last active controller is fenced long before its session ends.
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

    private func ended(_ connection: Connection, of broker: NodeID) {
        // The broker may have connected again since.
        guard !isStopped, connections[broker]?.id == connection.id else { return }
        connections[broker] = nil
        guard controller.isActive else { return }
        probe(broker, epoch: connection.epoch, attempt: 0)
    }

    /// Asks a fenced broker's port too, because its next process can't register while the session lasts.
    private func probe(_ broker: NodeID, epoch: BrokerEpoch, attempt: Int) {
        guard !isStopped, controller.isActive, connections[broker] == nil,
            let registration = controller.committed.brokers[broker], registration.epoch == epoch
        else { return }
        if let last = lastFenced[broker], SystemClock.now - last < Self.pause {
            let rest = Self.pause - (SystemClock.now - last)
            eventLoop.scheduleTask(in: .nanoseconds(max(0, rest.nanoseconds))) {
                self.probe(broker, epoch: epoch, attempt: attempt)
            }
            return
        }
        probePort(Endpoint(host: registration.host, port: registration.port)) { [self] isClosed in
            if isClosed {
                if !registration.fenced {
                    logger.info(
                        "a broker's connection broke and its port is closed: fencing it",
                        metadata: ["broker": "\(broker)"])
                    lastFenced[broker] = SystemClock.now
                }
                controller.brokerGone(broker, epoch: epoch)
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
