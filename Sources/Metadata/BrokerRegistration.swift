package import Configuration
package import Essentials

/// A broker's registration in the metadata log.
package struct BrokerRegistration: Equatable, Sendable {
    package var id: NodeID
    /// A random id for each start of the process.
    package var incarnation: UniqueID
    /// The offset of the registration record, so no two registrations share one.
    package var epoch: BrokerEpoch
    /// The address advertised to clients and other brokers.
    package var host: String
    package var port: Int
    /// The advertised addresses of its other listeners.
    package var otherListeners: [ListenerAddress]
    package var rack: String?
    /// The log directories it opened.
    package var directories: [DirectoryID]
    /// The directories that it could not open when it registered.
    package var offlineDirectories: [DirectoryID]
    /// Former directories that were missing when it registered; see `forgetLostDirectories`.
    package var lostDirectories: [DirectoryID]
    /// A fenced broker leads nothing and is in no ISR.
    package var fenced: Bool
    package var inControlledShutdown: Bool
    /// The levels of `millrace.metadata.version` that its release supports; `nil` if it registered at level 1.
    package var featureLevels: ClosedRange<Int32>?

    package init(
        id: NodeID, incarnation: UniqueID, epoch: BrokerEpoch, host: String, port: Int,
        otherListeners: [ListenerAddress] = [], rack: String? = nil,
        directories: [DirectoryID] = [],
        offlineDirectories: [DirectoryID] = [], lostDirectories: [DirectoryID] = [],
        fenced: Bool = true,
        inControlledShutdown: Bool = false, featureLevels: ClosedRange<Int32>? = nil
    ) {
        self.id = id
        self.incarnation = incarnation
        self.epoch = epoch
        self.host = host
        self.port = port
        self.otherListeners = otherListeners
        self.rack = rack
        self.directories = directories
        self.offlineDirectories = offlineDirectories
        self.lostDirectories = lostDirectories
        self.fenced = fenced
        self.inControlledShutdown = inControlledShutdown
        self.featureLevels = featureLevels
    }

    /// Clears the lost directories of an unfenced broker, which has reported its lost logs by then.
    ///
    /// Any log that is missing later was never created. While a directory is offline, what is lost remains unknown.
    mutating func forgetLostDirectories() {
        if offlineDirectories.isEmpty { lostDirectories = [] }
    }

    /// Returns this broker with the address advertised on the caller's listener.
    package func advertised(to caller: Caller) -> BrokerRegistration {
        guard let address = otherListeners.first(where: { $0.name == caller.listener }) else {
            return self
        }
        var broker = self
        (broker.host, broker.port) = (address.endpoint.host, address.endpoint.port)
        return broker
    }

    /// Whether it may lead, join an ISR, and be given new replicas.
    package var isActive: Bool { !fenced && !inControlledShutdown }
}
