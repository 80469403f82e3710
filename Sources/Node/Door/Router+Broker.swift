internal import RPC

extension Router {
    /// The methods, in gRPC and JSON, that a broker answers itself, or has another broker answer.
    init(_ services: Services, peers: BrokerPeers) {
        self.init()
        MetadataDoor.register(services.metadata, in: &self)
        NodeDoor.register(services.node, in: &self)
        ProduceDoor(partitions: services.partitions).register(in: &self)
        FetchDoor(partitions: services.partitions).register(in: &self)
        ListOffsetsDoor.register(services.partitions, in: &self)
        SearchDoor.register(services.partitions, in: &self)
        DeleteRecordsDoor.register(services.partitions, in: &self)
        ProducerIDsDoor.register(services.transactions, in: &self)
        LogDirsDoor.register(services.logDirs, in: &self)
        ReplicaFetchDoor.register(services.replicaFetches, in: &self)
        GroupsDoor(groups: services.groups, partitions: services.partitions, peers: peers)
            .register(in: &self)
        TransactionsDoor(
            transactions: services.transactions, markers: services.markers, peers: peers
        )
        .register(in: &self)
        QueuesDoor(services, peers: peers).register(in: &self)
    }
}
