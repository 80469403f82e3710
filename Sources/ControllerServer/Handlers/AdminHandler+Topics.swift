import AdminProtos
import Controller
import Essentials
import NodeCore

extension AdminHandler {
    static let topics = [
        AdminMethod("Admin/CreateTopic") {
            (request: WireCreateTopicRequest, admin, call: ServiceCall<CreatedTopic>)
                throws(Failure) in
            let topic = NewTopic(
                name: request.name, request: try topicID(request.requestID, "request_id"),
                partitions: Int(request.partitions),
                replicationFactor: Int(request.replicationFactor), configs: request.configs,
                assignments: request.assignments.map { $0.replicas.map { NodeID($0) } })
            admin.createTopic(topic, validateOnly: request.validateOnly, call)
        } response: { created in
            var response = WireCreateTopicResponse()
            response.name = created.name
            response.topicID = created.id == .zero ? "" : created.id.description
            response.partitions = Int32(created.partitions)
            response.replicationFactor = Int32(created.replicationFactor)
            return response
        },
        AdminMethod("Admin/CreatePartitions") {
            (request: WireCreatePartitionsRequest, admin, call: ServiceCall<GrownTopic>) in
            let growth = TopicGrowth(
                name: request.name, partitions: Int(request.partitions),
                assignments: request.assignments.map { $0.replicas.map { NodeID($0) } })
            admin.createPartitions(growth, validateOnly: request.validateOnly, call)
        } response: { grown in
            var response = WireCreatePartitionsResponse()
            response.partitions = Int32(grown.partitions)
            response.created = Int32(grown.created)
            return response
        },
        AdminMethod("Admin/DeleteTopic") {
            (request: WireDeleteTopicRequest, admin, call: ServiceCall<TopicID>)
                throws(Failure) in
            admin.deleteTopic(named: request.name, id: try topicID(request.topicID), call)
        } response: { id in
            var response = WireDeleteTopicResponse()
            response.topicID = id.description
            return response
        },
        AdminMethod("Admin/RestoreTopic") {
            (request: WireRestoreTopicRequest, admin, call: ServiceCall<RestoredTopic>)
                throws(Failure) in
            admin.restoreTopic(
                try LostTopic(request), validateOnly: request.validateOnly, call)
        } response: {
            WireRestoreTopicResponse($0)
        },
    ]

    fileprivate static func topicID(
        _ text: String, _ field: String = "topic_id"
    ) throws(Failure) -> TopicID? {
        if text.isEmpty { return nil }
        guard let id = TopicID(text), id != .zero else {
            throw Failure(.invalidRequest, "\(field) '\(text)' is not a valid id")
        }
        return id
    }
}

extension LostTopic {
    fileprivate init(_ wire: WireRestoreTopicRequest) throws(Failure) {
        guard let id = try AdminHandler.topicID(wire.topicID) else {
            throw Failure(.invalidRequest, "`topic_id` is required")
        }
        self.init(
            id: id, name: wire.name,
            copies: wire.logs.map { copy in
                Copy(
                    partition: copy.partition, broker: NodeID(copy.brokerID),
                    lastEpoch: LeaderEpoch(copy.lastLeaderEpoch),
                    endOffset: Offset(copy.logEndOffset))
            })
    }
}

extension WireRestoreTopicResponse {
    fileprivate init(_ restored: RestoredTopic) {
        self.init()
        name = restored.name
        partitions = restored.partitions.map { partition in
            var wire = Partition()
            wire.partition = partition.number
            wire.leader = partition.leader.rawValue
            wire.replicas = partition.replicas.map(\.rawValue)
            wire.logEndOffset = partition.endOffset.rawValue
            wire.isEmpty = partition.isNew
            return wire
        }
    }
}
