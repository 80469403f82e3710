internal import Configuration
internal import Access
internal import Essentials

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
                JSONText(["name": JSONText(name), "level": JSONText(level)])
            case .registerBroker(let broker):
                broker.json
            case .unregisterBroker(let id, let epoch):
                JSONText([
                    "brokerId": JSONText(id.rawValue), "brokerEpoch": JSONText(epoch.rawValue),
                ])
            case .brokerChange(let change):
                JSONText([
                    "brokerId": JSONText(change.id.rawValue),
                    "brokerEpoch": JSONText(change.epoch.rawValue),
                    "fenced": change.fenced.map { JSONText($0) },
                    "inControlledShutdown": change.inControlledShutdown.map { JSONText($0) },
                ])
            case .topic(let id, let name, let request, let owner):
                JSONText([
                    "name": JSONText(name), "topicId": JSONText(id.description),
                    "requestId": request.map { JSONText($0.description) },
                    "owner": owner == .anonymous ? nil : JSONText(owner.description),
                ])
            case .removeTopic(let id):
                JSONText(["topicId": JSONText(id.description)])
            case .partition(let id, let state):
                state.json(id: id)
            case .partitionChange(let change):
                change.json
            case .config(let change):
                change.json
            case .access(let change):
                JSONText(["change": JSONText(change.description)])
            case .noOp:
                JSONText([:])
            case .producerIDs(let broker, let epoch, let next):
                JSONText([
                    "brokerId": JSONText(broker.rawValue), "brokerEpoch": JSONText(epoch.rawValue),
                    "nextProducerId": JSONText(next),
                ])
            case .deletedTopics(let first, let ids):
                JSONText([
                    "first": JSONText(first),
                    "topicIds": JSONText(ids.map { JSONText($0.description) }),
                ])
            }
        return json.text
    }
}

extension BrokerRegistration {
    var json: JSONText {
        JSONText([
            "brokerId": JSONText(id.rawValue),
            "incarnationId": JSONText(incarnation.description),
            "brokerEpoch": JSONText(epoch.rawValue),
            "host": JSONText(host),
            "port": JSONText(port),
            "otherListeners": otherListeners.isEmpty
                ? nil : JSONText(otherListeners.map { JSONText($0.description) }),
            "rack": rack.map { JSONText($0) },
            "logDirectoryIds": JSONText(directories.map { JSONText($0.description) }),
            "offlineLogDirectoryIds": offlineDirectories.isEmpty
                ? nil : JSONText(offlineDirectories.map { JSONText($0.description) }),
            "lostLogDirectoryIds": lostDirectories.isEmpty
                ? nil : JSONText(lostDirectories.map { JSONText($0.description) }),
            "fenced": JSONText(fenced),
            "inControlledShutdown": JSONText(inControlledShutdown),
            "minFeatureLevel": featureLevels.map { JSONText($0.lowerBound) },
            "maxFeatureLevel": featureLevels.map { JSONText($0.upperBound) },
        ])
    }
}

extension PartitionState {
    /// - Parameter id: left out where it goes without saying.
    func json(id: TopicPartition?) -> JSONText {
        JSONText([
            "topicId": id.map { JSONText($0.topic.description) },
            "partition": id.map { JSONText($0.partition) },
            "replicas": JSONText(replicas),
            "isr": JSONText(isr),
            "eligibleLeaderReplicas": JSONText(eligibleLeaderReplicas),
            "unprovenReplicas": unprovenReplicas.isEmpty ? nil : JSONText(unprovenReplicas),
            "offlineReplicas": offlineReplicas.isEmpty ? nil : JSONText(offlineReplicas),
            "targetReplicas": targetReplicas.isEmpty ? nil : JSONText(targetReplicas),
            "addingReplicas": addingReplicas.isEmpty ? nil : JSONText(addingReplicas),
            "isBalancing": isBalancing ? JSONText(true) : nil,
            "isPinned": isPinned ? JSONText(true) : nil,
            "formerReplicas": formerReplicas.isEmpty ? nil : JSONText(formerReplicas.map(\.json)),
            "leader": leader.map { JSONText($0.rawValue) } ?? .null,
            "leaderEpoch": JSONText(leaderEpoch.rawValue),
            "partitionEpoch": JSONText(partitionEpoch.rawValue),
        ])
    }
}

extension FormerReplica {
    fileprivate var json: JSONText {
        JSONText([
            "broker": JSONText(broker.rawValue), "leaderEpoch": JSONText(leaderEpoch.rawValue),
        ])
    }
}

extension PartitionChange {
    fileprivate var json: JSONText {
        let newLeader: JSONText? =
            switch leader {
            case nil: nil
            case .some(.none): .null
            case .broker(let id): JSONText(id.rawValue)
            }
        return JSONText([
            "topicId": JSONText(id.topic.description),
            "partition": JSONText(id.partition),
            "replicas": replicas.map { JSONText($0) },
            "isr": isr.map { JSONText($0) },
            "eligibleLeaderReplicas": eligibleLeaderReplicas.map { JSONText($0) },
            "unprovenReplica": unprovenReplica.map { JSONText($0.rawValue) },
            "offlineReplicas": offlineReplicas.map { JSONText($0) },
            "targetReplicas": targetReplicas.map { JSONText($0) },
            "addingReplicas": addingReplicas.map { JSONText($0) },
            "isBalancing": isBalancing ? JSONText(true) : nil,
            "isPinned": isPinned.map { JSONText($0) },
            "leader": newLeader,
            "leaderEpoch": leaderEpoch.map { JSONText($0.rawValue) },
            "reason": electionReason.map { JSONText("\($0)") },
        ])
    }
}

extension ConfigChange {
    fileprivate var json: JSONText {
        let topic: JSONText? = if case .topic(let name) = resource { JSONText(name) } else { nil }
        let broker: JSONText? =
            if case .broker(let id) = resource { JSONText(id.rawValue) } else { nil }
        return JSONText([
            "topic": topic,
            "brokerId": broker,
            "cluster": resource == .clusterDefault ? JSONText(true) : nil,
            "name": JSONText(name),
            "value": value.map { JSONText($0) } ?? .null,
        ])
    }
}
