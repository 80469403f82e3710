import KafkaWire

/// The Kafka APIs that a broker serves, with their versions and handlers.
///
/// Dispatch, ApiVersions responses, request metrics and the audit log (for each `AuditedAPI`) derive from this table.
/// To serve another API, write a handler method, and add a line here and one to Deploy/kafka-apis.md.
///
/// Clients use the highest version that both sides support, and never fall back. So list a version only when its
/// handler implements everything that the version requires.
struct KafkaAPITable: Sendable {
    struct Entry: Sendable {
        let key: Int16
        let name: String
        let versions: ClosedRange<Int16>
        /// Adds the API to the routes if the given handler is of the type that serves it.
        let bind: @Sendable (any Sendable, inout KafkaRoutes) -> Void
    }

    /// All supported APIs, ordered by key.
    static let entries = KafkaAPITable().rows.sorted { $0.key < $1.key }

    /// The APIs that controllers serve too (KIP-919).
    static let controllerEntries = entries.filter { controllerKeys.contains($0.key) }

    private static let controllerKeys: Set<Int16> = [
        Kafka.SaslHandshake.key, Kafka.ApiVersions.key, Kafka.CreateTopics.key,
        Kafka.DeleteTopics.key, Kafka.DescribeAcls.key, Kafka.CreateAcls.key, Kafka.DeleteAcls.key,
        Kafka.DescribeConfigs.key, Kafka.AlterConfigs.key, Kafka.SaslAuthenticate.key,
        Kafka.CreatePartitions.key, Kafka.ElectLeaders.key, Kafka.IncrementalAlterConfigs.key,
        Kafka.AlterPartitionReassignments.key, Kafka.ListPartitionReassignments.key,
        Kafka.DescribeClientQuotas.key, Kafka.AlterClientQuotas.key,
        Kafka.DescribeUserScramCredentials.key, Kafka.AlterUserScramCredentials.key,
        Kafka.DescribeQuorum.key, Kafka.UpdateFeatures.key, Kafka.DescribeCluster.key,
        Kafka.UnregisterBroker.key, Kafka.AddRaftVoter.key, Kafka.RemoveRaftVoter.key,
    ]

    private var rows: [Entry] = []

    private init() {
        add(Kafka.Produce.self, 3...12, KafkaProduce.produce, .produce)
        add(Kafka.Fetch.self, 4...17, KafkaFetch.Handler.fetch, .fetch)
        add(Kafka.ListOffsets.self, 0...10, KafkaListOffsets.listOffsets, .large)
        add(Kafka.Metadata.self, 0...13, KafkaMetadata.metadata, .large)
        add(Kafka.OffsetCommit.self, 0...10, KafkaGroups.offsetCommit, .large)
        add(Kafka.OffsetFetch.self, 0...10, KafkaGroups.offsetFetch, .large)
        add(Kafka.FindCoordinator.self, 0...6, KafkaFindCoordinator.findCoordinator)
        add(Kafka.JoinGroup.self, 0...9, KafkaGroups.joinGroup, .large)
        add(Kafka.Heartbeat.self, 0...4, KafkaGroups.heartbeat)
        add(Kafka.LeaveGroup.self, 0...5, KafkaGroups.leaveGroup)
        add(Kafka.SyncGroup.self, 0...5, KafkaGroups.syncGroup, .large)
        add(Kafka.DescribeGroups.self, 0...6, KafkaGroups.describeGroups)
        add(Kafka.ListGroups.self, 0...5, KafkaGroups.listGroups)
        add(Kafka.SaslHandshake.self, 0...1, KafkaAuthentication.Handler.handshake)
        add(Kafka.ApiVersions.self, 0...4, KafkaApiVersions.apiVersions)
        add(Kafka.CreateTopics.self, 0...7, KafkaTopicCreation.createTopics, .large)
        add(Kafka.DeleteTopics.self, 0...6, KafkaAdmin.deleteTopics, .large)
        add(Kafka.DeleteRecords.self, 0...2, KafkaReplicaAdmin.deleteRecords, .large)
        add(Kafka.InitProducerId.self, 0...5, KafkaTransactions.initProducerId)
        add(Kafka.OffsetForLeaderEpoch.self, 0...4, KafkaListOffsets.offsetForLeaderEpoch, .large)
        add(Kafka.AddPartitionsToTxn.self, 0...5, KafkaTransactions.addPartitionsToTxn)
        add(Kafka.AddOffsetsToTxn.self, 0...4, KafkaTransactions.addOffsetsToTxn)
        add(Kafka.EndTxn.self, 0...5, KafkaTransactions.endTxn)
        add(Kafka.WriteTxnMarkers.self, 0...1, KafkaTransactions.writeTxnMarkers)
        add(Kafka.TxnOffsetCommit.self, 0...5, KafkaGroups.txnOffsetCommit, .large)
        add(Kafka.DescribeAcls.self, 0...3, KafkaAdmin.describeAcls)
        add(Kafka.CreateAcls.self, 0...3, KafkaAdmin.createAcls, .large)
        add(Kafka.DeleteAcls.self, 0...3, KafkaAdmin.deleteAcls)
        add(Kafka.DescribeConfigs.self, 0...4, KafkaAdmin.describeConfigs)
        add(Kafka.AlterConfigs.self, 0...2, KafkaAdmin.alterConfigs)
        add(Kafka.AlterReplicaLogDirs.self, 0...2, KafkaReplicaAdmin.alterReplicaLogDirs, .large)
        add(Kafka.DescribeLogDirs.self, 0...4, KafkaReplicaAdmin.describeLogDirs, .large)
        add(Kafka.SaslAuthenticate.self, 0...2, KafkaAuthentication.Handler.authenticate, .sasl)
        add(Kafka.CreatePartitions.self, 0...3, KafkaAdmin.createPartitions)
        add(Kafka.DeleteGroups.self, 0...2, KafkaGroups.deleteGroups)
        add(Kafka.ElectLeaders.self, 0...2, KafkaAdmin.electLeaders)
        add(Kafka.IncrementalAlterConfigs.self, 0...1, KafkaAdmin.incrementalAlterConfigs)
        add(Kafka.AlterPartitionReassignments.self, 0...0, KafkaAdmin.alterPartitionReassignments)
        add(Kafka.ListPartitionReassignments.self, 0...0, KafkaAdmin.listPartitionReassignments)
        add(Kafka.OffsetDelete.self, 0...0, KafkaGroups.offsetDelete, .large)
        add(Kafka.DescribeClientQuotas.self, 0...1, KafkaAdmin.describeClientQuotas)
        add(Kafka.AlterClientQuotas.self, 0...1, KafkaAdmin.alterClientQuotas)
        add(Kafka.DescribeUserScramCredentials.self, 0...0, KafkaAdmin.describeUserScramCredentials)
        add(Kafka.AlterUserScramCredentials.self, 0...0, KafkaAdmin.alterUserScramCredentials)
        add(Kafka.DescribeQuorum.self, 0...2, KafkaAdmin.describeQuorum)
        add(Kafka.UpdateFeatures.self, 0...2, KafkaAdmin.updateFeatures)
        add(Kafka.DescribeCluster.self, 0...2, KafkaAdmin.describeCluster)
        add(Kafka.DescribeProducers.self, 0...0, KafkaTransactions.describeProducers)
        add(Kafka.UnregisterBroker.self, 0...0, KafkaAdmin.unregisterBroker)
        add(Kafka.DescribeTransactions.self, 0...0, KafkaTransactions.describeTransactions)
        add(Kafka.ListTransactions.self, 0...2, KafkaTransactions.listTransactions)
        add(Kafka.ConsumerGroupHeartbeat.self, 0...1, KafkaGroups.consumerGroupHeartbeat, .large)
        add(Kafka.ConsumerGroupDescribe.self, 0...1, KafkaGroups.consumerGroupDescribe)
        add(Kafka.ListConfigResources.self, 0...1, KafkaAdmin.listConfigResources)
        add(Kafka.DescribeTopicPartitions.self, 0...0, KafkaAdmin.describeTopicPartitions)
        add(Kafka.ShareGroupHeartbeat.self, 1...1, KafkaShareGroups.shareGroupHeartbeat)
        add(Kafka.ShareGroupDescribe.self, 1...1, KafkaShareGroupAdmin.shareGroupDescribe)
        add(Kafka.ShareFetch.self, 1...2, KafkaShareGroups.shareFetch)
        add(Kafka.ShareAcknowledge.self, 1...2, KafkaShareGroups.shareAcknowledge)
        add(Kafka.AddRaftVoter.self, 0...0, KafkaAdmin.addRaftVoter)
        add(Kafka.RemoveRaftVoter.self, 0...0, KafkaAdmin.removeRaftVoter)
        add(Kafka.DescribeShareGroupOffsets.self, 0...1, KafkaShareGroupAdmin.describeOffsets)
        add(Kafka.AlterShareGroupOffsets.self, 0...0, KafkaShareGroupAdmin.alterOffsets)
        add(Kafka.DeleteShareGroupOffsets.self, 0...0, KafkaShareGroupAdmin.deleteOffsets)
    }

    /// Adds an API whose handler runs on an event loop, and responds through its `KafkaCall`.
    private mutating func add<API: KafkaAPI, Handler: Sendable>(
        _ api: API.Type, _ versions: ClosedRange<Int16>,
        _ method: @escaping @Sendable (Handler) -> @Sendable (API.Request, KafkaCall<API>) -> Void,
        _ options: KafkaRoute.Options = .init()
    ) {
        rows.append(
            Entry(key: api.key, name: "\(api)", versions: versions) { handler, routes in
                guard let handler = handler as? Handler else { return }
                routes.serve(api, versions, options, method(handler))
            })
    }

    /// Adds an API whose handler is an asynchronous method that returns the response.
    private mutating func add<API: KafkaAPI, Handler: Sendable>(
        _ api: API.Type, _ versions: ClosedRange<Int16>,
        _ method: @escaping @Sendable (Handler) -> KafkaRoutes.AsyncHandler<API>,
        _ options: KafkaRoute.Options = .init()
    ) {
        rows.append(
            Entry(key: api.key, name: "\(api)", versions: versions) { handler, routes in
                guard let handler = handler as? Handler else { return }
                routes.serveInTask(api, versions, options, method(handler))
            })
    }
}
