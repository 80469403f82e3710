package import Configuration
package import Essentials
package import Storage

/// The configuration of a quorum node.
package struct QuorumOptions: Sendable {
    package var clusterID: String
    package var local: NodeID
    package var directory: DirectoryID
    /// Whether this node may become a voter, and so syncs its state; otherwise it is always an observer.
    package var isController: Bool
    /// `controller.quorum.bootstrap.servers`: the controllers used to discover the leader.
    package var bootstrapServers: [Endpoint]
    /// This controller's advertised address; `nil` if it has none, and on a broker.
    package var listener: Endpoint?
    /// `metadata.log.dir`.
    package var directoryPath: String
    package var electionTimeout = NodeConfiguration.defaults.quorumElectionTimeout
    package var fetchTimeout = NodeConfiguration.defaults.quorumFetchTimeout
    /// The most record bytes in one fetch response.
    package var maxFetchBytes = 4 << 20
    /// The most snapshot bytes that this node requests or serves in one response.
    package var snapshotChunkBytes = 1 << 20
    /// `metadata.log.max.record.bytes.between.snapshots`.
    package var snapshotBytes = NodeConfiguration.defaults.metadataSnapshotBytes
    /// `metadata.log.max.snapshot.interval.ms`; zero for no limit.
    package var snapshotInterval = NodeConfiguration.defaults.metadataSnapshotInterval
    /// The metadata levels that this release supports.
    package var metadataLevels: ClosedRange<Int32> = 1...1

    package init(
        clusterID: String, local: NodeID, directory: DirectoryID, isController: Bool,
        bootstrapServers: [Endpoint], listener: Endpoint? = nil, directoryPath: String
    ) {
        self.clusterID = clusterID
        self.local = local
        self.directory = directory
        self.isController = isController
        self.bootstrapServers = bootstrapServers
        self.listener = listener
        self.directoryPath = directoryPath
    }

    /// - Parameter properties: those of the metadata log's directory.
    package init(_ configuration: NodeConfiguration, properties: MetaProperties) {
        let advertised = configuration.advertisedListener
        self.init(
            clusterID: properties.clusterID, local: configuration.nodeID,
            directory: properties.directoryID, isController: configuration.role == .controller,
            bootstrapServers: configuration.bootstrapServers,
            listener: configuration.role == .controller && advertised.port > 0 ? advertised : nil,
            directoryPath: configuration.metadataLogDirectory)
        electionTimeout = configuration.quorumElectionTimeout
        fetchTimeout = configuration.quorumFetchTimeout
        snapshotBytes = configuration.metadataSnapshotBytes
        snapshotInterval = configuration.metadataSnapshotInterval
    }
}
