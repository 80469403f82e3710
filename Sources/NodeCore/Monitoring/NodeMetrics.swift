package import Telemetry

/// All metrics of a node except the request metrics, which are in `CallMeters`.
///
/// Tests/Runner/test_metrics_page.py generates Deploy/metrics.md from the marks, the declarations, and the comments
/// that give a metric's labels and its equivalents in Kafka.
package enum NodeMetrics {
    // MARK: Process, with the standard Prometheus names

    // Kafka: java.lang:type=OperatingSystem ProcessCpuTime
    package static let cpuTime = Metric.counter(
        "process_cpu_seconds_total", "User and system CPU time spent in seconds.")
    package static let residentMemory = Metric.gauge(
        "process_resident_memory_bytes", "Resident memory size in bytes.")
    // Kafka: java.lang:type=OperatingSystem OpenFileDescriptorCount
    package static let openFiles = Metric.gauge(
        "process_open_fds", "Number of open file descriptors.")
    // Kafka: java.lang:type=OperatingSystem MaxFileDescriptorCount
    package static let maxFiles = Metric.gauge(
        "process_max_fds", "Maximum number of open file descriptors.")
    // Kafka: java.lang:type=Runtime StartTime
    package static let startTime = Metric.gauge(
        "process_start_time_seconds", "Start time of the process since unix epoch in seconds.")

    // MARK: All nodes

    // Labels: role, id, version
    // Kafka: kafka.server:type=app-info version
    package static let info = Metric.gauge(
        "millrace_node_info", "Always 1; the labels identify the node.")
    // Kafka: kafka.server:type=KafkaServer,name=BrokerState
    package static let ready = Metric.gauge(
        "millrace_ready", "Whether the node is ready, as reported by /readyz.")
    // Kafka: kafka.server:type=socket-server-metrics connection-count
    package static let connections = Metric.gauge(
        "millrace_connections", "Open connections from clients and other nodes.")
    // Labels: path
    package static let certificateExpiry = Metric.gauge(
        "millrace_certificate_expiry_timestamp_seconds",
        "Expiry time of the TLS certificates in a file, in seconds since the Unix epoch.")
    // Labels: level
    package static let logMessages = Metric.counter(
        "millrace_log_messages_total",
        "Log messages at warning level or above, by level.")
    // Kafka: kafka.server:type=broker-metadata-metrics last-applied-record-offset
    package static let metadataOffset = Metric.gauge(
        "millrace_metadata_offset", "Offset up to which the node has applied the metadata log.")
    // Kafka: kafka.server:type=raft-metrics current-leader
    package static let knowsLeader = Metric.gauge(
        "millrace_quorum_leader_known",
        "Whether the node knows the leader of the metadata quorum.")

    // MARK: Metadata quorum, reported by its leader

    // Kafka: kafka.server:type=raft-metrics current-epoch
    package static let quorumEpoch = Metric.gauge(
        "millrace_quorum_epoch",
        "Leader epoch of the metadata quorum; all controllers report it.")
    // Labels: voter
    package static let voterLag = Metric.gauge(
        "millrace_quorum_voter_lag_records",
        "Metadata records by which a voter lags behind the quorum leader.")
    // Labels: voter
    package static let voterLastContact = Metric.gauge(
        "millrace_quorum_voter_last_contact_seconds",
        "Time since the quorum leader last had contact with a voter.")
    package static let voters = Metric.gauge(
        "millrace_quorum_voters", "Number of voters in the metadata quorum.")
    // Labels: voter
    package static let voterDirectoryMismatch = Metric.gauge(
        "millrace_quorum_voter_directory_mismatch",
        "Whether a controller has this voter's node ID but another directory ID, and so can't vote."
    )

    // MARK: Cluster, reported only by the active controller

    // Kafka: kafka.controller:type=KafkaController,name=ActiveControllerCount
    package static let activeController = Metric.gauge(
        "millrace_controller_active", "Whether this controller is the active one.")
    // Labels: state
    // Kafka: kafka.controller:type=KafkaController,name=ActiveBrokerCount
    // Kafka: kafka.controller:type=KafkaController,name=FencedBrokerCount
    package static let brokers = Metric.gauge(
        "millrace_cluster_brokers", "Registered brokers, by state (active or fenced).")
    // Kafka: kafka.controller:type=KafkaController,name=GlobalTopicCount
    package static let topics = Metric.gauge(
        "millrace_cluster_topics",
        "Total number of topics.")
    // Kafka: kafka.controller:type=KafkaController,name=GlobalPartitionCount
    package static let partitions = Metric.gauge(
        "millrace_cluster_partitions", "Total number of partitions.")
    // Kafka: kafka.server:type=ReplicaManager,name=UnderReplicatedPartitions
    package static let underReplicated = Metric.gauge(
        "millrace_cluster_under_replicated_partitions",
        "Partitions with at least one replica that is not in sync.")
    // Kafka: kafka.server:type=ReplicaManager,name=AtMinIsrPartitionCount
    package static let atMinISR = Metric.gauge(
        "millrace_cluster_at_min_isr_partitions",
        "Under-replicated partitions with exactly min.insync.replicas in-sync replicas.")
    // Kafka: kafka.server:type=ReplicaManager,name=UnderMinIsrPartitionCount
    package static let underMinISR = Metric.gauge(
        "millrace_cluster_under_min_isr_partitions",
        "Partitions with fewer in-sync replicas than min.insync.replicas.")
    // Kafka: kafka.controller:type=KafkaController,name=OfflinePartitionsCount
    package static let offline = Metric.gauge(
        "millrace_cluster_offline_partitions", "Partitions without a leader.")
    // Kafka: kafka.server:type=ReplicaManager,name=ReassigningPartitions
    package static let reassigning = Metric.gauge(
        "millrace_cluster_reassigning_partitions",
        "Partitions that are being reassigned.")
    // Kafka: kafka.controller:type=KafkaController,name=PreferredReplicaImbalanceCount
    package static let withoutPreferredLeader = Metric.gauge(
        "millrace_cluster_non_preferred_leader_partitions",
        "Partitions that are not led by their preferred replica.")
    // Labels: reason
    // Kafka: kafka.controller:type=ControllerStats,name=UncleanLeaderElectionsPerSec
    package static let elections = Metric.counter(
        "millrace_elections_total", "Partition leader elections by this controller, by reason.")

    // MARK: Replicas and topics

    // Labels: state
    // Kafka: kafka.server:type=ReplicaManager,name=PartitionCount
    // Kafka: kafka.server:type=ReplicaManager,name=LeaderCount
    // Kafka: kafka.server:type=ReplicaManager,name=OfflineReplicaCount
    package static let replicas = Metric.gauge(
        "millrace_replicas", "Replicas on this broker, by state.")
    // Kafka: kafka.server:type=ReplicaManager,name=IsrShrinksPerSec
    package static let isrShrinks = Metric.counter(
        "millrace_isr_shrinks_total",
        "Replicas that left the ISR of a partition that this broker leads.")
    // Kafka: kafka.server:type=ReplicaManager,name=IsrExpandsPerSec
    package static let isrExpansions = Metric.counter(
        "millrace_isr_expansions_total",
        "Replicas that joined the ISR of a partition that this broker leads.")
    // Kafka: kafka.server:type=BrokerTopicMetrics,name=ReplicationBytesInPerSec
    package static let replicationReceived = Metric.counter(
        "millrace_replication_received_bytes_total",
        "Bytes of records copied from leaders.")
    // Kafka: kafka.server:type=BrokerTopicMetrics,name=ReplicationBytesOutPerSec
    package static let replicationSent = Metric.counter(
        "millrace_replication_sent_bytes_total",
        "Bytes of records sent to followers.")
    // Labels: follower
    // Kafka: kafka.server:type=ReplicaFetcherManager,name=MaxLag
    package static let followerLag = Metric.gauge(
        "millrace_follower_lag_records",
        "Maximum lag of a follower in records, over the partitions that this broker leads.")
    // Labels: follower
    package static let followerLagTime = Metric.gauge(
        "millrace_follower_lag_seconds",
        "Maximum time since a follower last caught up, over the partitions that this broker leads.")
    // Kafka: kafka.server:type=DelayedOperationPurgatory,name=PurgatorySize,delayedOperation=Produce
    package static let pendingProduceRequests = Metric.gauge(
        "millrace_pending_produce_requests", "Partition writes waiting for replication or fsync.")
    // Kafka: kafka.server:type=DelayedOperationPurgatory,name=PurgatorySize,delayedOperation=Fetch
    package static let pendingFetchRequests = Metric.gauge(
        "millrace_pending_fetch_requests", "Fetches waiting for new records.")
    // Kafka: kafka.server:type=ReplicaManager,name=ProducerIdCount
    package static let producers = Metric.gauge(
        "millrace_producer_ids",
        "Producer ids with state in this broker's replicas, counted once per replica.")
    // Kafka: kafka.cluster:type=Partition,name=LastStableOffsetLag
    package static let lastStableOffsetLag = Metric.gauge(
        "millrace_last_stable_offset_lag_records",
        "Maximum number of records that open transactions hold back, over the partitions that this broker leads."
    )
    // Labels: topic
    // Kafka: kafka.log:type=Log,name=Size
    package static let topicSize = Metric.gauge(
        "millrace_topic_size_bytes", "Total size of a topic's partitions that this broker leads.")
    // Labels: topic
    // Kafka: kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec
    package static let topicReceived = Metric.counter(
        "millrace_topic_received_bytes_total", "Bytes produced to a topic on this broker.")
    // Labels: topic
    // Kafka: kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec
    package static let topicSent = Metric.counter(
        "millrace_topic_sent_bytes_total", "Bytes consumed from a topic on this broker.")
    // Labels: topic
    // Kafka: kafka.server:type=BrokerTopicMetrics,name=MessagesInPerSec
    package static let topicReceivedRecords = Metric.counter(
        "millrace_topic_received_records_total",
        "Records produced to a topic on this broker.")
    // Labels: topic
    package static let topicSentRecords = Metric.counter(
        "millrace_topic_sent_records_total",
        "Records in the batches consumed from a topic on this broker.")
    // Labels: topic
    // Kafka: kafka.server:type=BrokerTopicMetrics,name=TotalProduceRequestsPerSec
    // Kafka: kafka.server:type=BrokerTopicMetrics,name=TotalFetchRequestsPerSec
    package static let topicRequests = Metric.counter(
        "millrace_topic_requests_total", "Produce and fetch requests for a topic on this broker.")

    // MARK: Consumer groups that a broker coordinates

    // Labels: group, topic
    package static let groupLag = Metric.gauge(
        "millrace_group_lag_records",
        "Records of a topic beyond a consumer group's committed offsets.")
    // Labels: group, topic
    package static let groupLagTime = Metric.gauge(
        "millrace_group_lag_seconds",
        "Age of the oldest record of a topic beyond a consumer group's committed offsets.")

    // MARK: Share groups that a broker coordinates

    // Labels: group, topic
    package static let shareGroupUnfinished = Metric.gauge(
        "millrace_share_group_unfinished_records",
        "Records of a topic that a share group has read and not finished; "
            + "share.coordinator.max.unfinished.records limits their sum.")
    // Labels: group, topic
    package static let shareGroupDelayed = Metric.gauge(
        "millrace_share_group_delayed_records", "Unfinished records whose delivery is delayed.")
    // Labels: group, topic, reason
    package static let shareGroupBlocked = Metric.gauge(
        "millrace_share_group_blocked_partitions",
        "Partitions of a topic in which a share group is blocked, by reason; absent if there are none."
    )
    // Labels: reason
    package static let blockedShareGroups = Metric.gauge(
        "millrace_share_groups_blocked",
        "Share groups with at least one blocked partition, by reason.")

    // MARK: Memory budget

    // Labels: pool
    package static let poolUsage = Metric.gauge(
        "millrace_memory_pool_bytes", "Memory in use, by pool.")
    // Labels: pool
    package static let poolLimit = Metric.gauge(
        "millrace_memory_pool_limit_bytes", "Capacity of a memory pool.")
    // Labels: pool
    package static let poolExhaustedTime = Metric.gauge(
        "millrace_memory_pool_exhausted_seconds",
        "Time for which a memory pool has been exhausted; 0 if it is not.")
    // Labels: pool
    package static let poolEvictions = Metric.counter(
        "millrace_memory_pool_evictions_total", "Connections closed to free memory.")
    // Labels: pool
    package static let poolRejections = Metric.counter(
        "millrace_memory_pool_rejections_total", "Requests rejected for lack of memory.")

    // Kafka: kafka.network:type=SocketServer,name=MemoryPoolUsed
    package static let requestMemory = Metric.gauge(
        "millrace_request_memory_bytes",
        "Memory held by in-flight requests, limited by queued.max.request.bytes.")
    package static let responseMemory = Metric.gauge(
        "millrace_response_memory_bytes",
        "Memory held by unsent responses, limited by queued.max.response.bytes.")

    // MARK: Broker resources

    // Labels: kind
    package static let clientState = Metric.gauge(
        "millrace_client_state_bytes",
        "Estimated memory for groups, transactions and producer state, by kind.")
    // Labels: kind
    package static let clientStateLimit = Metric.gauge(
        "millrace_client_state_limit_bytes", "Limit on millrace_client_state_bytes, by kind.")
    // Labels: setting
    static let limitRejections = Metric.counter(
        "millrace_limit_rejections_total",
        "Requests rejected because they would exceed a limit on client state, by setting.")
    // Labels: loop
    // Kafka: kafka.network:type=RequestMetrics,name=RequestQueueTimeMs
    package static let loopDelay = Metric.gauge(
        "millrace_event_loop_delay_seconds",
        "Scheduling delay of an event loop, sampled at scrape time.")
    // Labels: path
    // Kafka: kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs
    package static let flushTime = Metric.histogram(
        "millrace_log_flush_duration_seconds",
        "Time to sync a log (fsync), or several logs at once, in a log directory.")
    // Labels: result
    package static let compactions = Metric.counter(
        "millrace_log_compactions_total",
        "Log compactions, by result.")
    // Kafka: kafka.log:type=LogCleanerManager,name=max-dirty-percent
    package static let maxDirtyRatio = Metric.gauge(
        "millrace_log_max_dirty_ratio",
        "Largest uncompacted fraction of a compacted log, at the log cleaner's last check.")
    // Labels: path
    // Kafka: kafka.log:type=LogManager,name=LogDirectoryOffline
    package static let directoryState = Metric.gauge(
        "millrace_log_directory_usable",
        "Whether a log directory is writable; 0 if its disk has failed or is full.")
    // Labels: path
    package static let directorySize = Metric.gauge(
        "millrace_log_directory_size_bytes", "Size of a log directory's file system.")
    // Labels: path
    package static let directoryFree = Metric.gauge(
        "millrace_log_directory_free_bytes", "Free space in a log directory's file system.")
    // Labels: path
    package static let directoryTimeToFull = Metric.gauge(
        "millrace_log_directory_time_to_full_seconds",
        "Estimated time until a log directory is full, at the last hour's rate; +Inf if it is not filling."
    )
}
