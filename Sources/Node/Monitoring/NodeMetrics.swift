internal import Telemetry

/// Every metric of a node but for those of calls, which are in `CallMeters`.
///
/// Deploy/README.md explains them to operators.
enum NodeMetrics {
    // MARK: The process; under the names that Prometheus' own libraries use

    static let cpuTime = Metric.counter(
        "process_cpu_seconds_total", "User and system CPU time spent in seconds.")
    static let residentMemory = Metric.gauge(
        "process_resident_memory_bytes", "Resident memory size in bytes.")
    static let openFiles = Metric.gauge("process_open_fds", "Number of open file descriptors.")
    static let maxFiles = Metric.gauge(
        "process_max_fds", "Maximum number of open file descriptors.")
    static let startTime = Metric.gauge(
        "process_start_time_seconds", "Start time of the process since unix epoch in seconds.")

    // MARK: Every node

    static let info = Metric.gauge(
        "millrace_node_info", "Always 1; the labels say what the node is.")
    static let ready = Metric.gauge(
        "millrace_ready", "Whether the node serves, as /readyz says it.")
    static let connections = Metric.gauge(
        "millrace_connections", "Open connections of clients and other nodes.")
    static let certificateExpiry = Metric.gauge(
        "millrace_certificate_expiry_timestamp_seconds",
        "When the TLS certificates in a file expire, in seconds since 1970.")
    static let metadataOffset = Metric.gauge(
        "millrace_metadata_offset", "Up to where the node has applied the metadata log.")
    static let knowsLeader = Metric.gauge(
        "millrace_quorum_leader_known", "Whether the node knows a leader of the metadata quorum.")

    // MARK: The quorum, as its leader sees it

    static let voterLag = Metric.gauge(
        "millrace_quorum_voter_lag_records",
        "Metadata records that a voter lacks, as the quorum's leader knows.")
    static let voterSilence = Metric.gauge(
        "millrace_quorum_voter_silence_seconds",
        "How long the quorum's leader has heard nothing of a voter.")
    static let voters = Metric.gauge(
        "millrace_quorum_voters", "The number of voters of the metadata quorum.")
    static let voterDirectoryMismatch = Metric.gauge(
        "millrace_quorum_voter_directory_mismatch",
        "Whether a controller runs with this voter's node id and another directory id, and so has no vote."
    )

    // MARK: The cluster, as the active controller sees it; other nodes don't have these

    static let activeController = Metric.gauge(
        "millrace_controller_active", "Whether this controller is the active one.")
    static let brokers = Metric.gauge(
        "millrace_cluster_brokers", "Registered brokers, by whether they serve or are fenced.")
    static let partitions = Metric.gauge(
        "millrace_cluster_partitions", "Partitions of all topics.")
    static let underReplicated = Metric.gauge(
        "millrace_cluster_under_replicated_partitions",
        "Partitions that lack an in-sync replica.")
    static let underMinISR = Metric.gauge(
        "millrace_cluster_under_min_isr_partitions",
        "Partitions with fewer in-sync replicas than acks=all writes need.")
    static let offline = Metric.gauge(
        "millrace_cluster_offline_partitions", "Partitions without a leader.")
    static let elections = Metric.counter(
        "millrace_elections_total",
        "Leaders that this controller has elected, by the reason.")

    // MARK: A broker's partitions

    static let replicas = Metric.gauge(
        "millrace_replicas", "Replicas on this broker, by what they do.")
    static let followerLag = Metric.gauge(
        "millrace_follower_lag_records",
        "The most records that a follower lacks of a partition that this broker leads.")
    static let followerLagTime = Metric.gauge(
        "millrace_follower_lag_seconds",
        "How long a follower has not caught up with a partition that this broker leads.")
    static let waitingWrites = Metric.gauge(
        "millrace_waiting_writes", "Writes that wait for replicas or for the disk.")
    static let waitingFetches = Metric.gauge(
        "millrace_waiting_fetches", "Fetches that wait for new records.")
    static let topicSize = Metric.gauge(
        "millrace_topic_size_bytes",
        "The logs of the partitions of a topic that this broker leads.")
    static let topicReceived = Metric.counter(
        "millrace_topic_received_bytes_total",
        "Records of a topic that clients have written here.")
    static let topicSent = Metric.counter(
        "millrace_topic_sent_bytes_total", "Records of a topic that clients have read here.")
    static let topicRequests = Metric.counter(
        "millrace_topic_requests_total",
        "Requests of clients that have written or read records of a topic here.")

    // MARK: Consumer groups that a broker coordinates

    static let groupLag = Metric.gauge(
        "millrace_group_lag_records",
        "Records of a topic that a consumer group has yet to read and commit.")
    static let groupLagTime = Metric.gauge(
        "millrace_group_lag_seconds",
        "How long the oldest of these records has been there.")

    // MARK: Share groups that a broker coordinates

    static let shareGroupUnfinished = Metric.gauge(
        "millrace_share_group_unfinished_records",
        "Records of a topic that a share group has read and not finished; "
            + "share.coordinator.max.unfinished.records limits their sum.")
    static let shareGroupDelayed = Metric.gauge(
        "millrace_share_group_delayed_records", "Unfinished records that are not due yet.")
    static let shareGroupBlocked = Metric.gauge(
        "millrace_share_group_blocked_partitions",
        "Partitions of a topic in which a share group is blocked, by reason; absent if there are none."
    )
    static let blockedShareGroups = Metric.gauge(
        "millrace_share_groups_blocked",
        "Share groups that are blocked in some partition, by reason.")

    // MARK: The memory budget

    static let poolUsage = Metric.gauge(
        "millrace_memory_pool_bytes", "Memory that a node holds for clients, by pool.")
    static let poolLimit = Metric.gauge(
        "millrace_memory_pool_limit_bytes", "The most that a memory pool holds.")
    static let poolExhaustedTime = Metric.gauge(
        "millrace_memory_pool_exhausted_seconds",
        "For how long a memory pool has been so full that clients wait or are closed; 0 if it is not."
    )
    static let poolEvictions = Metric.counter(
        "millrace_memory_pool_evictions_total", "Connections that were closed to free memory.")
    static let poolRefusals = Metric.counter(
        "millrace_memory_pool_refusals_total", "Requests that were refused for lack of memory.")

    static let requestMemory = Metric.gauge(
        "millrace_request_memory_bytes",
        "Memory that requests take up until they are answered; queued.max.request.bytes is its limit."
    )
    static let answerMemory = Metric.gauge(
        "millrace_answer_memory_bytes",
        "Memory that responses take up until they are sent; queued.max.response.bytes is its limit."
    )

    // MARK: What a broker has little of

    static let clientState = Metric.gauge(
        "millrace_client_state_bytes",
        "Estimated memory for groups, transactions and producer ids, by kind.")
    static let clientStateLimit = Metric.gauge(
        "millrace_client_state_limit_bytes", "The limit on that memory, by kind.")
    static let limitRefusals = Metric.counter(
        "millrace_limit_refusals_total",
        "Requests that were refused because they would exceed a limit on state, by its setting.")
    static let loopDelay = Metric.gauge(
        "millrace_event_loop_delay_seconds",
        "How long an event loop let new work wait when this was measured.")
    static let directoryState = Metric.gauge(
        "millrace_log_directory_usable",
        "Whether records can be written to a log directory: not if its disk has failed or is full.")
    static let directorySize = Metric.gauge(
        "millrace_log_directory_size_bytes", "The size of the file system of a log directory.")
    static let directoryFree = Metric.gauge(
        "millrace_log_directory_free_bytes", "What is free in the file system of a log directory.")
    static let directoryFullIn = Metric.gauge(
        "millrace_log_directory_full_in_seconds",
        "When a log directory will be full if it goes on filling as in the last hour; infinite if it does not fill."
    )
}
