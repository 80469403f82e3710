import Access

/// Who may call each method and page, decided from the path before the request is read.
///
/// The services check the permissions of clients.
enum MethodAccess: Sendable {
    /// Includes unauthenticated clients.
    case anyone
    case nodes
    /// The service authorizes the request, which counts against this quota.
    case clients(QuotaKind)

    static func of(_ path: String) -> MethodAccess {
        // X6: an unlisted method is for nodes only, so a forgotten entry fails closed.
        all[path] ?? (ConsolePages.contains(path) ? .anyone : .nodes)
    }

    private static let all: [String: MethodAccess] = {
        var all: [String: MethodAccess] = [
            "/grpc.health.v1.Health/Check": .anyone, "/healthz": .anyone, "/readyz": .anyone,
            "/millrace.v1.Access/DescribeCaller": .anyone,
            "/metrics": .clients(.requests), "/safe-to-stop": .clients(.requests),
        ]
        // The schema is the same in every cluster, so it needs no permission.
        for path in ReflectionService.paths { all[path] = .clients(.requests) }
        func add(_ service: String, _ quota: QuotaKind, _ methods: String...) {
            for method in methods { all["/millrace.v1.\(service)/\(method)"] = .clients(quota) }
        }
        add("Broker", .produce, "Produce")
        add("Broker", .fetch, "Fetch", "FetchStream", "Search")
        add("Broker", .requests, "Metadata", "ListOffsets", "InitProducerId")
        // A member's stream may carry records.
        add("Groups", .fetch, "Join")
        add(
            "Groups", .requests, "UpdateMember", "Leave", "CommitOffsets", "FetchOffsets",
            "DeleteOffsets", "FindCoordinator", "DescribeGroup", "DeleteGroup", "ListGroups")
        add(
            "Transactions", .requests, "Initialize", "CommitOffsets", "End", "List", "Abort",
            "DescribeProducers", "AbortInPartition")
        add("Queues", .fetch, "Acquire")
        add(
            "Queues", .requests, "Acknowledge", "Configure", "Redeliver", "Describe", "List",
            "Delete", "AlterOffsets", "DeleteOffsets")
        add(
            "Admin", .requests, "DeleteRecords", "DescribeNode", "DescribeHealth",
            "DescribeLogDirs", "AlterReplicaLogDirs", "UseStrayLog", "DeleteStrayLogs")
        add("Access", .requests, "ExplainAccess", "DescribeUsage", "DescribeDenials")
        // Each of these takes an `AdminRequest`, which cannot be declared without its permissions.
        add(
            "Admin", .requests, "CreateTopic", "CreatePartitions", "DeleteTopic", "RestoreTopic",
            "AlterPartitionReassignments", "ElectLeaders", "AlterConfigs", "DescribeConfigs",
            "DescribeCluster", "UnregisterBroker", "DescribeFeatures", "UpdateFeatures",
            "DescribeLoad", "PlanDrain", "DescribeChanges")
        add(
            "Quorum", .requests, "DescribeQuorum", "AddVoter", "RemoveVoter", "ValidateVoterChange",
            "TransferLeadership", "ShowMetadata", "DumpMetadata")
        add("Access", .requests, "AlterAccess", "DescribeAccess")
        return all
    }()
}
