package import Configuration
package import Essentials

/// A broker as the metadata log knows it.
package struct BrokerRegistration: Equatable, Sendable {
    package var id: NodeID
    /// Drawn afresh by every start of the process.
    package var incarnation: UniqueID
    /// The offset of the registration record, so no two registrations share one.
    package var epoch: BrokerEpoch
    /// Where clients and other brokers reach it.
    package var host: String
    package var port: Int
    /// Where the clients of its other listeners reach it.
    package var otherListeners: [ListenerAddress]
    package var rack: String?
    /// The log directories it opened.
    package var directories: [DirectoryID]
    /// Those that it has and could not open when it registered.
    package var offlineDirectories: [DirectoryID]
    /// Those that it had and that were gone when it registered; see `forgetLostDirectories`.
    package var lostDirectories: [DirectoryID]
    /// Registered, but not serving: leads nothing, in no ISR.
    package var fenced: Bool
    package var inControlledShutdown: Bool
    /// The levels of `metadata.version` that its release supports; `nil` if it registered at level 1.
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

    /// A broker that is unfenced has told which of its logs are lost: any other that is missing from then on
    /// is one that was never made.
    ///
    /// As long as a directory can't be opened nobody can tell what is lost.
    mutating func forgetLostDirectories() {
        if offlineDirectories.isEmpty { lostDirectories = [] }
    }

    /// This broker with the address that the caller is to be told: that of the listener which it has come to.
    package func seen(by caller: Caller) -> BrokerRegistration {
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
