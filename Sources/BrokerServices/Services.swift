package import NodeCore
package import Replicas

/// All services of a broker, shared by its protocol handlers.
package struct Services: Sendable {
    package var metadata: MetadataService
    package var partitions: PartitionService
    package var cluster: ClusterService
    package var logDirs: LogDirsService
    package var replicaFetches: ReplicaFetchService
    package var groups: GroupService
    package var transactions: TransactionService
    package var markers: MarkerRoute
    package var shareGroups: ShareGroupService

    package init(
        metadata: MetadataService, partitions: PartitionService, cluster: ClusterService,
        logDirs: LogDirsService, replicaFetches: ReplicaFetchService, groups: GroupService,
        transactions: TransactionService, markers: MarkerRoute, shareGroups: ShareGroupService
    ) {
        self.metadata = metadata
        self.partitions = partitions
        self.cluster = cluster
        self.logDirs = logDirs
        self.replicaFetches = replicaFetches
        self.groups = groups
        self.transactions = transactions
        self.markers = markers
        self.shareGroups = shareGroups
    }
}
