import AdminProtos
import Controller
import Essentials
import Metadata
import NodeCore
import Raft

extension AdminHandler {
    static let cluster = [
        AdminMethod("Admin/DescribeCluster") {
            (_: WireDescribeClusterRequest, admin, call: ServiceCall<ClusterMembers>) in
            admin.describeCluster(call)
        } response: { members in
            var response = WireDescribeClusterResponse()
            response.clusterID = members.clusterID
            response.activeController = members.activeController.rawValue
            response.nodes = members.voters.map { voter in
                var node = WireClusterNode()
                node.id = voter.id.rawValue
                node.role = "controller"
                node.host = voter.host
                node.port = Int32(clamping: voter.port)
                return node
            }
            response.nodes += members.image.brokerDescriptions
            return response
        },
        AdminMethod("Admin/UnregisterBroker") {
            (request: WireUnregisterBrokerRequest, admin, call: ServiceCall<Void>)
                throws(Failure) in
            guard request.hasID else {
                throw Failure(.invalidRequest, "the broker's `id` is required")
            }
            admin.unregisterBroker(NodeID(request.id), call)
        } response: { _ in
            WireUnregisterBrokerResponse()
        },
    ]

    static let features = [
        AdminMethod("Admin/DescribeFeatures") {
            (_: WireDescribeFeaturesRequest, admin, call: ServiceCall<[FeatureDescription]>) in
            admin.describeFeatures(call)
        } response: { features in
            var response = WireDescribeFeaturesResponse()
            response.features = features.map { WireFeatureDescription($0.withPublicName) }
            return response
        },
        AdminMethod("Admin/UpdateFeatures") {
            (request: WireUpdateFeaturesRequest, admin, call: ServiceCall<[FeatureDescription]>)
                throws(Failure) in
            guard !request.updates.isEmpty else {
                throw Failure(
                    .invalidRequest, "`updates` must name at least one feature")
            }
            let updates = request.updates.map {
                FeatureUpdate(
                    name: MetadataFeatures.storedName(of: $0.name),
                    level: $0.hasLevel ? $0.level : nil)
            }
            // Release 0.9.0 sends the stored name, and looks for it in the response.
            let usesStoredName = request.updates.contains {
                $0.name == MetadataFeatures.metadataVersion
            }
            admin.updateFeatures(
                updates, validateOnly: request.validateOnly,
                call.converting { usesStoredName ? $0 : $0.map(\.withPublicName) })
        } response: { features in
            var response = WireUpdateFeaturesResponse()
            response.features = features.map { WireFeatureDescription($0) }
            return response
        },
    ]
}

extension FeatureDescription {
    fileprivate var withPublicName: FeatureDescription {
        var feature = self
        feature.name = MetadataFeatures.publicName(of: name)
        return feature
    }
}

extension WireFeatureDescription {
    fileprivate init(_ feature: FeatureDescription) {
        self.init()
        name = feature.name
        if let level = feature.finalizedLevel { finalizedLevel = level }
        if let levels = feature.supportedLevels {
            minSupportedLevel = levels.lowerBound
            maxSupportedLevel = levels.upperBound
        }
    }
}
