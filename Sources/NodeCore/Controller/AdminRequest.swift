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
        (caller.grants as? Grants)?.exemptBriefly()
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

protocol DescribingCluster: AdminRequest {}

extension DescribingCluster {
    var adminOperation: AdminOperation { .describeCluster }
}

extension WireDescribeAccessRequest: DescribingCluster {}
extension WireDescribeClusterRequest: DescribingCluster {}
extension WireDescribeFeaturesRequest: DescribingCluster {}
extension WireDescribeLoadRequest: DescribingCluster {}
extension WireDescribeQuorumRequest: DescribingCluster {}
extension WirePlanDrainRequest: DescribingCluster {}

protocol DescribingMetadata: AdminRequest {}

extension DescribingMetadata {
    var adminOperation: AdminOperation { .describeMetadata }
}

extension WireDescribeChangesRequest: DescribingMetadata {}
extension WireDumpMetadataRequest: DescribingMetadata {}
extension WireShowMetadataRequest: DescribingMetadata {}

protocol AlteringCluster: AdminRequest {}

extension AlteringCluster {
    package var adminOperation: AdminOperation { .alterCluster }
}

extension WireAddVoterRequest: AlteringCluster {}
extension WireAlterAccessRequest: AlteringCluster {}
extension WireAlterPartitionReassignmentsRequest: AlteringCluster {}
extension WireElectLeadersRequest: AlteringCluster {}
extension WireRemoveVoterRequest: AlteringCluster {}
extension WireRestoreTopicRequest: AlteringCluster {}
extension WireTransferLeadershipRequest: AlteringCluster {}
extension WireUnregisterBrokerRequest: AlteringCluster {}
extension WireUpdateFeaturesRequest: AlteringCluster {}
extension WireValidateVoterChangeRequest: AlteringCluster {}

/// Rejects an overlong topic name, for methods whose results repeat the name for each partition (X4).
package func checkLength(ofTopicName name: String) throws(Failure) {
    if name.utf8.count > 249 { try ControllerState.checkName(name) }
}
