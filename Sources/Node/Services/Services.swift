/// Everything that a broker does for those who connect to it; each door gets all of it.
struct Services: Sendable {
    var metadata: MetadataService
    var partitions: PartitionService
    var cluster: ClusterService
    var logDirs: LogDirsService
    var replicaFetches: ReplicaFetchService
    var groups: GroupService
    var transactions: TransactionService
    var markers: MarkerRoute
    var queues: ShareGroupService
}
