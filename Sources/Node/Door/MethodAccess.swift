internal import Configuration
internal import Access
internal import Essentials
internal import NIOCore
internal import Protocol
internal import RPC
internal import SwiftProtobuf

/// Who may call each method and get each page; what is not listed here is for nodes alone.
///
/// Kafka's door goes by this list, too, for what it asks of the active controller.
enum MethodAccess: Sendable {
    /// A request, and who has sent it.
    struct Asking {
        let authorizer: Authorizer
        let caller: Caller
        let bytes: ByteBuffer
        let encoding: PayloadEncoding

        fileprivate func require(_ operation: AccessOperation, _ resource: AccessResource)
            throws(Failure)
        {
            try authorizer.require(operation, resource, of: caller)
        }
    }

    /// Also without signing in.
    case anybody
    case nodes
    /// The request is looked at before its handler gets it.
    case checked(@Sendable (Asking) throws(Failure) -> Void)
    /// The service asks the `Authorizer`, for each topic or group; this is the quota that the call counts against.
    case checkedByService(QuotaKind)

    static func of(_ path: String) -> MethodAccess {
        all[path] ?? (ConsolePages.contains(path) ? .anybody : .nodes)
    }

    private static let all: [String: MethodAccess] = {
        var all: [String: MethodAccess] = [
            "/grpc.health.v1.Health/Check": .anybody, "/healthz": .anybody, "/readyz": .anybody,
            "/metrics": cluster(.describe), "/safe-to-stop": cluster(.describe),
        ]
        let services = [
            "Broker": broker, "Groups": groups, "Admin": admin, "Quorum": quorum, "Access": access,
            "Transactions": transactions, "Queues": queues,
        ]
        for (service, methods) in services {
            for (name, access) in methods { all["/millrace.v1.\(service)/\(name)"] = access }
        }
        return all
    }()

    private static let broker: [String: MethodAccess] = [
        "Metadata": .checkedByService(.requests),
        "Produce": .checkedByService(.produce),
        "Fetch": .checkedByService(.fetch),
        "FetchStream": .checkedByService(.fetch),
        "Search": .checkedByService(.fetch),
        "ListOffsets": .checkedByService(.requests),
        "InitProducerId": .checked { asking throws(Failure) in
            try asking.authorizer.requireProducerID(of: asking.caller)
        },
    ]

    private static let groups: [String: MethodAccess] = [
        "Join": reading { (request: WireJoinGroupRequest, asking) throws(Failure) in
            try asking.require(.read, .group(request.group))
            try asking.authorizer.requireSubscription(
                to: request.topics, pattern: request.topicPattern, of: asking.caller)
        },
        "UpdateMember": reading { (request: WireUpdateMemberRequest, asking) throws(Failure) in
            try asking.require(.read, .group(request.group))
            try asking.authorizer.requireSubscription(
                to: request.topics, pattern: request.topicPattern, of: asking.caller)
        },
        "Leave": needs(.read, WireLeaveGroupRequest.self) { [.group($0.group)] },
        "CommitOffsets": needs(.read, WireCommitOffsetsRequest.self) {
            [.group($0.group)] + Set($0.offsets.map(\.topic)).map(AccessResource.topic)
        },
        "FetchOffsets": needs(.describe, WireFetchOffsetsRequest.self) { [.group($0.group)] },
        "FindCoordinator": needs(.describe, WireFindCoordinatorRequest.self) { [.group($0.group)] },
        "DescribeGroup": needs(.describe, WireDescribeGroupRequest.self) { [.group($0.group)] },
        "DeleteGroup": needs(.delete, WireDeleteGroupRequest.self) { [.group($0.group)] },
        "DeleteOffsets": needs(.delete, WireDeleteOffsetsRequest.self) { [.group($0.group)] },
        "ListGroups": .checkedByService(.requests),
    ]

    private static let transactions: [String: MethodAccess] = [
        "Initialize": .checkedByService(.requests), "CommitOffsets": .checkedByService(.requests),
        "End": .checkedByService(.requests), "List": .checkedByService(.requests),
        "Abort": .checkedByService(.requests), "DescribeProducers": .checkedByService(.requests),
        "AbortInPartition": cluster(.alter),
    ]

    private static let queues: [String: MethodAccess] = [
        "Acquire": .checkedByService(.fetch), "Acknowledge": .checkedByService(.requests),
        "Configure": .checkedByService(.requests), "Redeliver": .checkedByService(.requests),
        "Describe": .checkedByService(.requests), "List": .checkedByService(.requests),
        "Delete": .checkedByService(.requests),
    ]

    private static let admin: [String: MethodAccess] = [
        "CreateTopic": reading { (request: WireCreateTopicRequest, asking) throws(Failure) in
            try asking.authorizer.requireCreation(ofTopic: request.name, of: asking.caller)
        },
        "DeleteTopic": needs(.delete, WireDeleteTopicRequest.self) { [.topic($0.name)] },
        "CreatePartitions": needs(.alter, WireCreatePartitionsRequest.self) { [.topic($0.name)] },
        "AlterConfigs": needs(.alterConfigs, WireAlterConfigsRequest.self) {
            [$0.resourceType == .topic ? .topic($0.resourceName) : .cluster]
        },
        "DescribeConfigs": needs(.describeConfigs, WireDescribeConfigsRequest.self) {
            [$0.resourceType == .topic ? .topic($0.resourceName) : .cluster]
        },
        "DeleteRecords": .checkedByService(.requests),
        "DescribeCluster": cluster(.describe), "DescribeLoad": cluster(.describe),
        "DescribeNode": cluster(.describe), "DescribeLogDirs": cluster(.describe),
        "DescribeFeatures": cluster(.describe), "DescribeHealth": cluster(.describe),
        "PlanDrain": cluster(.describe),
        "DescribeChanges": cluster(.describe, .describeConfigs),
        "AlterPartitionReassignments": cluster(.alter), "ElectLeaders": cluster(.alter),
        "AlterReplicaLogDirs": cluster(.alter), "RestoreTopic": cluster(.alter),
        "UseStrayLog": cluster(.alter), "DeleteStrayLogs": cluster(.alter),
        "UnregisterBroker": cluster(.alter), "UpdateFeatures": cluster(.alter),
    ]

    private static let quorum: [String: MethodAccess] = [
        "DescribeQuorum": cluster(.describe),
        "AddVoter": cluster(.alter), "RemoveVoter": cluster(.alter),
        "ValidateVoterChange": cluster(.alter), "TransferLeadership": cluster(.alter),
        "ShowMetadata": cluster(.describe, .describeConfigs),
        "DumpMetadata": cluster(.describe, .describeConfigs),
    ]

    private static let access: [String: MethodAccess] = [
        "AlterAccess": .checked { asking throws(Failure) in
            try asking.require(.alter, .cluster)
            let request = try asking.encoding.decode(
                WireAlterAccessRequest.self, from: asking.bytes)
            for change in request.changes where !request.validateOnly {
                asking.authorizer.audit.asked(asking.caller, for: "\(try AccessChange(change))")
            }
        },
        "DescribeAccess": cluster(.describe), "ExplainAccess": cluster(.describe),
        "DescribeUsage": cluster(.describe), "DescribeDenials": cluster(.describe),
        "DescribeCaller": .anybody,
    ]

    private static func cluster(_ operations: AccessOperation...) -> MethodAccess {
        .checked { asking throws(Failure) in
            for operation in operations { try asking.require(operation, .cluster) }
        }
    }

    private static func needs<Request: Message>(
        _ operation: AccessOperation, _ type: Request.Type,
        on resources: @escaping @Sendable (Request) -> [AccessResource]
    ) -> MethodAccess {
        reading { (request: Request, asking) throws(Failure) in
            for resource in resources(request) { try asking.require(operation, resource) }
        }
    }

    private static func reading<Request: Message>(
        _ check: @escaping @Sendable (Request, Asking) throws(Failure) -> Void
    ) -> MethodAccess {
        .checked { asking throws(Failure) in
            guard asking.authorizer.mode != .off else { return }
            try check(try asking.encoding.decode(Request.self, from: asking.bytes), asking)
        }
    }
}
