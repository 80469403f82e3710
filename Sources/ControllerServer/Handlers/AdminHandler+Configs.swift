import AdminProtos
import Controller
import Essentials
import Metadata
import NodeCore

extension AdminHandler {
    static let configs = [
        AdminMethod("Admin/AlterConfigs") {
            (request: WireAlterConfigsRequest, admin, call: ServiceCall<Void>) throws(Failure) in
            let resource = try ConfigResource(request.resourceType, request.resourceName)
            var alterations: [ConfigAlteration] = []
            for change in request.changes { alterations.append(try ConfigAlteration(change)) }
            guard !alterations.isEmpty else {
                throw Failure(.invalidRequest, "`changes` must not be empty")
            }
            admin.alterConfigs(
                of: resource, alterations, validateOnly: request.validateOnly,
                isForced: request.force, call)
        } response: { _ in
            WireAlterConfigsResponse()
        },
        AdminMethod("Admin/DescribeConfigs") {
            (request: WireDescribeConfigsRequest, admin, call: ServiceCall<[ConfigEntry]>)
                throws(Failure) in
            let resource = try ConfigResource(request.resourceType, request.resourceName)
            admin.describeConfigs(of: resource, names: request.names.withoutRepetition { $0 }, call)
        } response: { entries in
            var response = WireDescribeConfigsResponse()
            response.entries = entries.map { WireConfigEntry($0) }
            return response
        },
    ]
}

extension ConfigResource {
    fileprivate init(_ type: WireConfigResourceType, _ name: String) throws(Failure) {
        switch type {
        case .topic:
            self = .topic(name)
        case .group:
            self = .group(name)
        case .broker:
            guard let id = Int32(name) else {
                throw Failure(
                    .invalidRequest,
                    "'\(name)' is not a broker id; to configure all brokers, use the cluster's configs"
                )
            }
            self = .broker(NodeID(id))
        case .cluster:
            guard name.isEmpty else {
                throw Failure(
                    .invalidRequest, "`resource_name` must be empty for the cluster, not '\(name)'")
            }
            self = .clusterDefault
        case .unspecified, .UNRECOGNIZED:
            throw Failure(
                .invalidRequest, "`resource_type` must be a topic, a broker, a group or the cluster"
            )
        }
    }
}

extension ConfigAlteration {
    fileprivate init(_ wire: WireConfigAlteration) throws(Failure) {
        let operation: Operation =
            switch wire.operation {
            case .set: .set(wire.value)
            case .delete: .delete
            case .append: .append(wire.value)
            case .subtract: .subtract(wire.value)
            case .UNRECOGNIZED(let number):
                throw Failure(
                    .invalidRequest,
                    "unknown config operation \(number); the client is newer than this node"
                )
            }
        self.init(name: wire.name, operation: operation)
    }
}

extension WireConfigEntry {
    fileprivate init(_ entry: ConfigEntry) {
        self.init()
        name = entry.name
        value = entry.value
        source = entry.source.rawValue
        defaultValue = entry.defaultValue
        documentation = entry.documentation
    }
}
