import AdminProtos
import Controller
import Essentials
import Metadata
import NodeCore

extension AdminDoor {
    static let configs = [
        AdminMethod("Admin/AlterConfigs") {
            (request: WireAlterConfigsRequest, admin, call: ServiceCall<Void>) throws(Failure) in
            let resource = try ConfigResource(request.resourceType, request.resourceName)
            var alterations: [ConfigAlteration] = []
            for change in request.changes { alterations.append(try ConfigAlteration(change)) }
            guard !alterations.isEmpty else {
                throw Failure(.invalidRequest, "say what to change: `changes` is empty")
            }
            admin.alterConfigs(
                of: resource, alterations, validateOnly: request.validateOnly,
                isForced: request.force, call)
        } answer: { _ in
            WireAlterConfigsResponse()
        },
        AdminMethod("Admin/DescribeConfigs") {
            (request: WireDescribeConfigsRequest, admin, call: ServiceCall<[ConfigEntry]>)
                throws(Failure) in
            let resource = try ConfigResource(request.resourceType, request.resourceName)
            admin.describeConfigs(of: resource, names: request.names.withoutRepetition { $0 }, call)
        } answer: { entries in
            var answer = WireDescribeConfigsResponse()
            answer.entries = entries.map { WireConfigEntry($0) }
            return answer
        },
    ]
}

extension ConfigResource {
    fileprivate init(_ type: WireConfigResourceType, _ name: String) throws(Failure) {
        switch type {
        case .topic:
            self = .topic(name)
        case .broker:
            guard let id = Int32(name) else {
                throw Failure(
                    .invalidRequest,
                    "'\(name)' is no broker id; for what all brokers do, use the cluster's configs")
            }
            self = .broker(NodeID(id))
        case .cluster:
            guard name.isEmpty else {
                throw Failure(
                    .invalidRequest, "the cluster has no name here, but '\(name)' was given")
            }
            self = .clusterDefault
        case .unspecified, .UNRECOGNIZED:
            throw Failure(
                .invalidRequest, "`resource_type` must be a topic, a broker or the cluster")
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
                    "there is no operation \(number) on configs; this release is older than the caller"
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
