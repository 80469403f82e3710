package import Telemetry

/// All metrics of a node except the request metrics, which are in `CallMeters`.
///
/// Deploy/README.md describes monitoring for operators.
package enum NodeMetrics {
    // MARK: Process, with the standard Prometheus names

    package static let cpuTime = Metric.counter(
        "process_cpu_seconds_total", "User and system CPU time spent in seconds.")
    package static let residentMemory = Metric.gauge(
        "process_resident_memory_bytes", "Resident memory size in bytes.")
    package static let openFiles = Metric.gauge(
        "process_open_fds", "Number of open file descriptors.")
    package static let maxFiles = Metric.gauge(
        "process_max_fds", "Maximum number of open file descriptors.")
    package static let startTime = Metric.gauge(
        "process_start_time_seconds", "Start time of the process since unix epoch in seconds.")

    // MARK: All nodes

    package static let info = Metric.gauge(
        "millrace_node_info", "Always 1; the labels identify the node.")
    package static let ready = Metric.gauge(
        "millrace_ready", "Whether the node is ready, as reported by /readyz.")
    package static let connections = Metric.gauge(
        "millrace_connections", "Open connections from clients and other nodes.")
    package static let certificateExpiry = Metric.gauge(
        "millrace_certificate_expiry_timestamp_seconds",
        "Expiry time of the TLS certificates in a file, in seconds since the Unix epoch.")
    package static let metadataOffset = Metric.gauge(
        "millrace_metadata_offset", "Offset up to which the node has applied the metadata log.")
    package static let knowsLeader = Metric.gauge(
        "millrace_quorum_leader_known",
        "Whether the node knows the leader of the metadata quorum.")

    // MARK: Metadata quorum, reported by its leader

    package static let voterLag = Metric.gauge(
        "millrace_quorum_voter_lag_records",
        "Metadata records by which a voter lags behind the quorum leader.")
    package static let voterLastContact = Metric.gauge(
        "millrace_quorum_voter_last_contact_seconds",
        "Time since the quorum leader last had contact with a voter.")
    package static let voters = Metric.gauge(
        "millrace_quorum_voters", "Number of voters in the metadata quorum.")
    package static let voterDirectoryMismatch = Metric.gauge(
        "millrace_quorum_voter_directory_mismatch",
        "Whether a controller has this voter's node ID but another directory ID, and so can't vote."
    )

    // MARK: Cluster, reported only by the active controller

    package static let activeController = Metric.gauge(
        "millrace_controller_active", "Whether this controller is the active one.")
    package static let brokers = Metric.gauge(
        "millrace_cluster_brokers", "Registered brokers, by state (active or fenced).")
    package static let partitions = Metric.gauge(
        "millrace_cluster_partitions", "Total number of partitions.")
    package static let underReplicated = Metric.gauge(
        "millrace_cluster_under_replicated_partitions",
        "Partitions with at least one replica that is not in sync.")
    package static let underMinISR = Metric.gauge(
        "millrace_cluster_under_min_isr_partitions",
        "Partitions with fewer in-sync replicas than min.insync.replicas.")
    package static let offline = Metric.gauge(
        "millrace_cluster_offline_partitions", "Partitions without a leader.")
    package static let elections = Metric.counter(
        "millrace_elections_total", "Partition leader elections by this controller, by reason.")

    // MARK: Replicas and topics

    package static let replicas = Metric.gauge(
        "millrace_replicas", "Replicas on this broker, by state.")
    package static let followerLag = Metric.gauge(
        "millrace_follower_lag_records",
        "Maximum lag of a follower in records, over the partitions that this broker leads.")
    package static let followerLagTime = Metric.gauge(
        "millrace_follower_lag_seconds",
        "Maximum time since a follower last caught up, over the partitions that this broker leads.")
    package static let pendingProduceRequests = Metric.gauge(
        "millrace_pending_produce_requests", "Partition writes waiting for replication or fsync.")
    package static let pendingFetchRequests = Metric.gauge(
        "millrace_pending_fetch_requests", "Fetches waiting for new records.")
    package static let topicSize = Metric.gauge(
        "millrace_topic_size_bytes", "Total size of a topic's partitions that this broker leads.")
    package static let topicReceived = Metric.counter(
        "millrace_topic_received_bytes_total", "Bytes produced to a topic on this broker.")
    package static let topicSent = Metric.counter(
        "millrace_topic_sent_bytes_total", "Bytes consumed from a topic on this broker.")
    package static let topicRequests = Metric.counter(
        "millrace_topic_requests_total", "Produce and fetch requests for a topic on this broker.")

    // MARK: Consumer groups that a broker coordinates

    package static let groupLag = Metric.gauge(
        "millrace_group_lag_records",
        "Records of a topic beyond a consumer group's committed offsets.")
    package static let groupLagTime = Metric.gauge(
        "millrace_group_lag_seconds",
        "Age of the oldest record of a topic beyond a consumer group's committed offsets.")

    // MARK: Share groups that a broker coordinates

    package static let shareGroupUnfinished = Metric.gauge(
        "millrace_share_group_unfinished_records",
        "Records of a topic that a share group has read and not finished; "
            + "share.coordinator.max.unfinished.records limits their sum.")
    package static let shareGroupDelayed = Metric.gauge(
        "millrace_share_group_delayed_records", "Unfinished records whose delivery is delayed.")
    package static let shareGroupBlocked = Metric.gauge(
        "millrace_share_group_blocked_partitions",
        "Partitions of a topic in which a share group is blocked, by reason; absent if there are none."
    )
    package static let blockedShareGroups = Metric.gauge(
        "millrace_share_groups_blocked",
        "Share groups with at least one blocked partition, by reason.")

    // MARK: Memory budget

    package static let poolUsage = Metric.gauge(
        "millrace_memory_pool_bytes", "Memory in use, by pool.")
    package static let poolLimit = Metric.gauge(
        "millrace_memory_pool_limit_bytes", "Capacity of a memory pool.")
    package static let poolExhaustedTime = Metric.gauge(
        "millrace_memory_pool_exhausted_seconds",
        "Time for which a memory pool has been exhausted; 0 if it is not.")
    package static let poolEvictions = Metric.counter(
        "millrace_memory_pool_evictions_total", "Connections closed to free memory.")
    package static let poolRejections = Metric.counter(
        "millrace_memory_pool_rejections_total", "Requests rejected for lack of memory.")

    package static let requestMemory = Metric.gauge(
        "millrace_request_memory_bytes",
        "Memory held by in-flight requests, limited by queued.max.request.bytes.")
    package static let responseMemory = Metric.gauge(
        "millrace_response_memory_bytes",
        "Memory held by unsent responses, limited by queued.max.response.bytes.")

    // MARK: Broker resources

    package static let clientState = Metric.gauge(
        "millrace_client_state_bytes",
        "Estimated memory for groups, transactions and producer state, by kind.")
    package static let clientStateLimit = Metric.gauge(
        "millrace_client_state_limit_bytes", "Limit on millrace_client_state_bytes, by kind.")
    static let limitRejections = Metric.counter(
        "millrace_limit_rejections_total",
        "Requests rejected because they would exceed a limit on client state, by setting.")
    package static let loopDelay = Metric.gauge(
        "millrace_event_loop_delay_seconds",
        "Scheduling delay of an event loop, sampled at scrape time.")
    package static let directoryState = Metric.gauge(
        "millrace_log_directory_usable",
        "Whether a log directory is writable; 0 if its disk has failed or is full.")
    package static let directorySize = Metric.gauge(
        "millrace_log_directory_size_bytes", "Size of a log directory's file system.")
    package static let directoryFree = Metric.gauge(
        "millrace_log_directory_free_bytes", "Free space in a log directory's file system.")
    package static let directoryTimeToFull = Metric.gauge(
        "millrace_log_directory_time_to_full_seconds",
        "Estimated time until a log directory is full, at the last hour's rate; +Inf if it is not filling."
    )
}
