import Configuration
import Access
import Essentials

extension MetadataRecord {
    /// What kind of record it is: `partitionChange`.
    package var typeName: String {
        switch self {
        case .featureLevel: "featureLevel"
        case .registerBroker: "registerBroker"
        case .unregisterBroker: "unregisterBroker"
        case .brokerChange: "brokerChange"
        case .topic: "topic"
        case .removeTopic: "removeTopic"
        case .partition: "partition"
        case .partitionChange: "partitionChange"
        case .config: "config"
        case .access: "access"
        case .noOp: "noOp"
        case .producerIDs: "producerIds"
        case .deletedTopics: "deletedTopics"
        }
    }

    /// Its fields as JSON on one line; equal records give equal text.
    package var json: String {
        let json =
            switch self {
            case .featureLevel(let name, let level):
                JSONValue(fields: ["name": JSONValue(name), "level": JSONValue(level)])
            case .registerBroker(let broker):
                broker.json
            case .unregisterBroker(let id, let epoch):
                JSONValue(fields: [
                    "brokerId": JSONValue(id.rawValue), "brokerEpoch": JSONValue(epoch.rawValue),
                ])
            case .brokerChange(let change):
                JSONValue(fields: [
                    "brokerId": JSONValue(change.id.rawValue),
                    "brokerEpoch": JSONValue(change.epoch.rawValue),
                    "fenced": change.fenced.map { JSONValue($0) },
                    "inControlledShutdown": change.inControlledShutdown.map { JSONValue($0) },
                ])
            case .topic(let id, let name, let request, let owner):
                JSONValue(fields: [
                    "name": JSONValue(name), "topicId": JSONValue(id.description),
                    "requestId": request.map { JSONValue($0.description) },
                    "owner": owner == .anonymous ? nil : JSONValue(owner.description),
                ])
            case .removeTopic(let id):
                JSONValue(fields: ["topicId": JSONValue(id.description)])
            case .partition(let id, let state):
                state.json(id: id)
            case .partitionChange(let change):
                change.json
            case .config(let change):
                change.json
            case .access(let change):
                JSONValue(fields: ["change": JSONValue(change.description)])
            case .noOp:
                JSONValue(fields: [:])
            case .producerIDs(let broker, let epoch, let next):
                JSONValue(fields: [
                    "brokerId": JSONValue(broker.rawValue),
                    "brokerEpoch": JSONValue(epoch.rawValue),
                    "nextProducerId": JSONValue(next),
                ])
            case .deletedTopics(let first, let ids):
                JSONValue(fields: [
                    "first": JSONValue(first),
                    "topicIds": JSONValue(describing: ids),
                ])
            }
        return json.text()
    }
}

extension BrokerRegistration {
    var json: JSONValue {
        JSONValue(fields: [
            "brokerId": JSONValue(id.rawValue),
            "incarnationId": JSONValue(incarnation.description),
            "brokerEpoch": JSONValue(epoch.rawValue),
            "host": JSONValue(host),
            "port": JSONValue(port),
            "otherListeners": otherListeners.isEmpty
                ? nil : JSONValue(describing: otherListeners),
            "rack": rack.map { JSONValue($0) },
            "logDirectoryIds": JSONValue(describing: directories),
            "offlineLogDirectoryIds": offlineDirectories.isEmpty
                ? nil : JSONValue(describing: offlineDirectories),
            "lostLogDirectoryIds": lostDirectories.isEmpty
                ? nil : JSONValue(describing: lostDirectories),
            "fenced": JSONValue(fenced),
            "inControlledShutdown": JSONValue(inControlledShutdown),
            "minFeatureLevel": featureLevels.map { JSONValue($0.lowerBound) },
            "maxFeatureLevel": featureLevels.map { JSONValue($0.upperBound) },
        ])
    }
}

extension PartitionState {
    /// - Parameter id: `nil` to omit the topic id and partition number.
    func json(id: TopicPartition?) -> JSONValue {
        JSONValue(fields: [
            "topicId": id.map { JSONValue($0.topic.description) },
            "partition": id.map { JSONValue($0.partition) },
            "replicas": JSONValue(replicas),
            "isr": JSONValue(isr),
            "eligibleLeaderReplicas": JSONValue(eligibleLeaderReplicas),
            "unprovenReplicas": unprovenReplicas.isEmpty ? nil : JSONValue(unprovenReplicas),
            "offlineReplicas": offlineReplicas.isEmpty ? nil : JSONValue(offlineReplicas),
            "targetReplicas": targetReplicas.isEmpty ? nil : JSONValue(targetReplicas),
            "addingReplicas": addingReplicas.isEmpty ? nil : JSONValue(addingReplicas),
            "isBalancing": isBalancing ? JSONValue(true) : nil,
            "isPinned": isPinned ? JSONValue(true) : nil,
            "formerReplicas": formerReplicas.isEmpty ? nil : .array(formerReplicas.map(\.json)),
            "leader": leader.map { JSONValue($0.rawValue) } ?? .null,
            "leaderEpoch": JSONValue(leaderEpoch.rawValue),
            "partitionEpoch": JSONValue(partitionEpoch.rawValue),
        ])
    }
}

extension FormerReplica {
    fileprivate var json: JSONValue {
        JSONValue(fields: [
            "broker": JSONValue(broker.rawValue), "leaderEpoch": JSONValue(leaderEpoch.rawValue),
        ])
    }
}

extension PartitionChange {
    fileprivate var json: JSONValue {
        let newLeader: JSONValue? =
            switch leader {
            case nil: nil
            case .some(.none): .null
            case .broker(let id): JSONValue(id.rawValue)
            }
        return JSONValue(fields: [
            "topicId": JSONValue(id.topic.description),
            "partition": JSONValue(id.partition),
            "replicas": replicas.map { JSONValue($0) },
            "isr": isr.map { JSONValue($0) },
            "eligibleLeaderReplicas": eligibleLeaderReplicas.map { JSONValue($0) },
            "unprovenReplica": unprovenReplica.map { JSONValue($0.rawValue) },
            "offlineReplicas": offlineReplicas.map { JSONValue($0) },
            "targetReplicas": targetReplicas.map { JSONValue($0) },
            "addingReplicas": addingReplicas.map { JSONValue($0) },
            "isBalancing": isBalancing ? JSONValue(true) : nil,
            "isPinned": isPinned.map { JSONValue($0) },
            "leader": newLeader,
            "leaderEpoch": leaderEpoch.map { JSONValue($0.rawValue) },
            "reason": electionReason.map { JSONValue("\($0)") },
        ])
    }
}

extension ConfigChange {
    fileprivate var json: JSONValue {
        let topic: JSONValue? = if case .topic(let name) = resource { JSONValue(name) } else { nil }
        let group: JSONValue? = if case .group(let name) = resource { JSONValue(name) } else { nil }
        let broker: JSONValue? =
            if case .broker(let id) = resource { JSONValue(id.rawValue) } else { nil }
        return JSONValue(fields: [
            "topic": topic,
            "brokerId": broker,
            "group": group,
            "cluster": resource == .clusterDefault ? JSONValue(true) : nil,
            "name": JSONValue(name),
            "value": value.map { JSONValue($0) } ?? .null,
        ])
    }
}

extension JSONValue {
    /// An object without the fields that are `nil`.
    fileprivate init(fields: KeyValuePairs<String, JSONValue?>) {
        self = .object(fields.compactMap { name, value in value.map { (name, $0) } })
    }

    fileprivate init(describing values: [some CustomStringConvertible]) {
        self = .array(values.map { .string($0.description) })
    }

    fileprivate init(_ brokers: [NodeID]) { self.init(brokers.map(\.rawValue)) }
}
