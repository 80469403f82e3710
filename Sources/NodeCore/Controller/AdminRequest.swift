import Access
import AccessProtos
import AdminProtos
import Controller
package import Essentials
package import SwiftProtobuf

/// A request that the active controller serves; Kafka's admin requests are translated into these.
///
/// X6: each type states its permissions here. The node that the client called checks them, and forwards the request as
/// itself.
package protocol AdminRequest: Message, Sendable {
    var adminOperation: AdminOperation { get }
}

extension Authorizer {
    /// - Parameter operation: replaces the request's own, where Kafka's API requires another permission.
    package func require(
        request: any AdminRequest, as operation: AdminOperation? = nil, of caller: Caller
    ) throws(Failure) {
        try require(operation ?? request.adminOperation, of: caller)
        guard let request = request as? WireAlterAccessRequest, !request.validateOnly else {
            return
        }
        for change in request.changes {
            audit.changeRequested(caller, for: "\(try AccessChange(change))")
        }
        (caller.grants as? Grants)?.exemptFromRevocationBriefly()
    }
}

// MARK: Topics and configs

extension WireCreateTopicRequest: AdminRequest {
    var adminOperation: AdminOperation { .createTopic(name) }
}

extension WireDeleteTopicRequest: AdminRequest {
    var adminOperation: AdminOperation { .deleteTopic(name) }
}

extension WireCreatePartitionsRequest: AdminRequest {
    var adminOperation: AdminOperation { .createPartitions(topic: name) }
}

extension WireDescribeConfigsRequest: AdminRequest {
    var adminOperation: AdminOperation {
        resourceType == .group
            ? .describeGroupConfigs(resourceName)
            : .describeConfigs(topic: resourceType == .topic ? resourceName : nil)
    }
}

extension WireAlterConfigsRequest: AdminRequest {
    var adminOperation: AdminOperation {
        resourceType == .group
            ? .alterGroupConfigs(resourceName)
            : .alterConfigs(topic: resourceType == .topic ? resourceName : nil)
    }
}

// MARK: The cluster

protocol ClusterDescribeRequest: AdminRequest {}

extension ClusterDescribeRequest {
    var adminOperation: AdminOperation { .describeCluster }
}

extension WireDescribeAccessRequest: ClusterDescribeRequest {}
extension WireDescribeClusterRequest: ClusterDescribeRequest {}
extension WireDescribeFeaturesRequest: ClusterDescribeRequest {}
extension WireDescribeLoadRequest: ClusterDescribeRequest {}
extension WireDescribeQuorumRequest: ClusterDescribeRequest {}
extension WirePlanDrainRequest: ClusterDescribeRequest {}

protocol MetadataDescribeRequest: AdminRequest {}

extension MetadataDescribeRequest {
    var adminOperation: AdminOperation { .describeMetadata }
}

extension WireDescribeChangesRequest: MetadataDescribeRequest {}
extension WireDumpMetadataRequest: MetadataDescribeRequest {}
extension WireShowMetadataRequest: MetadataDescribeRequest {}

protocol ClusterAlterRequest: AdminRequest {}

extension ClusterAlterRequest {
    package var adminOperation: AdminOperation { .alterCluster }
}

extension WireAddVoterRequest: ClusterAlterRequest {}
extension WireAlterAccessRequest: ClusterAlterRequest {}
extension WireAlterPartitionReassignmentsRequest: ClusterAlterRequest {}
extension WireElectLeadersRequest: ClusterAlterRequest {}
extension WireRemoveVoterRequest: ClusterAlterRequest {}
extension WireRestoreTopicRequest: ClusterAlterRequest {}
extension WireTransferLeadershipRequest: ClusterAlterRequest {}
extension WireUnregisterBrokerRequest: ClusterAlterRequest {}
extension WireUpdateFeaturesRequest: ClusterAlterRequest {}
extension WireValidateVoterChangeRequest: ClusterAlterRequest {}

/// Rejects an overlong topic name, for methods whose results repeat the name for each partition (X4).
package func checkLength(ofTopicName name: String) throws(Failure) {
    if name.utf8.count > 249 { try ControllerState.checkName(name) }
}
