import AdminProtos
import BrokerServices
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NodeCore
import RPC

/// `ElectLeaders`, `AlterPartitionReassignments` and `ListPartitionReassignments`.
extension KafkaAdmin {
    func electLeaders(
        _ request: Kafka.ElectLeaders.Request, _ context: KafkaContext
    ) async -> Kafka.ElectLeaders.Response {
        var response = Kafka.ElectLeaders.Response()
        do throws(Failure) {
            response.topics = try await elect(request, for: context.caller)
            await propagation.waitForAllBrokers()
        } catch {
            response.error = error.kafkaCode
            // Version 0 has no top-level error field.
            response.topics = (request.topics ?? []).map { topic in
                .init(
                    name: topic.name,
                    partitions: topic.partitions.map {
                        .init(partition: $0, error: error.kafkaCode)
                    })
            }
        }
        return response
    }

    func alterPartitionReassignments(
        _ request: Kafka.AlterPartitionReassignments.Request, _ context: KafkaContext
    ) async -> Kafka.AlterPartitionReassignments.Response {
        var response = Kafka.AlterPartitionReassignments.Response()
        do throws(Failure) {
            response.topics = try await reassign(request, for: context.caller)
            await propagation.waitForAllBrokers()
        } catch {
            (response.error, response.errorMessage) = error.kafkaError
        }
        return response
    }

    func listPartitionReassignments(
        _ request: Kafka.ListPartitionReassignments.Request,
        for call: KafkaCall<Kafka.ListPartitionReassignments>
    ) {
        do throws(Failure) {
            let image = try services.cluster.image(for: .describeCluster, of: call.caller)
            call.respond(.init(topics: reassignments(of: request.topics, in: image)))
        } catch {
            call.respond(.init(error: error.kafkaCode, errorMessage: error.message))
        }
    }

    // MARK: Elections

    private func elect(
        _ request: Kafka.ElectLeaders.Request, for caller: Caller
    ) async throws(Failure) -> [Kafka.ElectLeaders.Response.Topic] {
        typealias Topic = Kafka.ElectLeaders.Response.Topic
        var wire = WireElectLeadersRequest()
        try services.cluster.authorize(wire.adminOperation, of: caller)
        wire.topics = (request.topics ?? []).filter { !$0.partitions.isEmpty }.map { topic in
            var named = WireElectLeadersRequest.Partitions()
            named.topic = topic.name
            named.partitions = topic.partitions
            return named
        }
        // In Kafka's request a null list of topics means all of them, and an empty list means none.
        if request.topics != nil, wire.topics.isEmpty { return [] }
        if request.electionType == 1 {
            wire.electionType = .unclean
            wire.logEnds = await logEnds(of: wire.topics)
        }
        let response: WireElectLeadersResponse = try await sendToController(
            "Admin/ElectLeaders", wire, for: caller)
        return Dictionary(grouping: response.results, by: \.topic).sorted { $0.key < $1.key }.map {
            topic, results in
            Topic(
                name: topic,
                partitions: results.map { result in
                    Topic.Partition(
                        partition: result.partition, error: ErrorCode(inResponse: result.error),
                        errorMessage: result.errorMessage.isEmpty ? nil : result.errorMessage)
                })
        }
    }

    /// Returns the log ends of these partitions on all unfenced brokers, so that the most complete replica is elected.
    private func logEnds(
        of topics: [WireElectLeadersRequest.Partitions]
    ) async -> [WireElectLeadersRequest.LogEnd] {
        var request = WireDescribeLogDirsRequest()
        request.topics = topics.map(\.topic)
        let partitions = Set(
            topics.flatMap { topic in
                topic.partitions.map { PartitionName(topic: topic.topic, partition: $0) }
            })
        var ends: [WireElectLeadersRequest.LogEnd] = []
        for broker in metadata.brokers.values where !broker.fenced {
            let response: WireDescribeLogDirsResponse? = try? await propagation.peers.client(
                for: broker
            )
            .call(MethodPath.describeLogDirs, request, timeout: .seconds(10))
            for replica in response?.logDirs.flatMap(\.replicas) ?? []
            where !replica.isFuture
                && partitions.contains(
                    PartitionName(topic: replica.topic, partition: replica.partition))
            {
                var end = WireElectLeadersRequest.LogEnd()
                end.topic = replica.topic
                end.partition = replica.partition
                end.brokerID = broker.id.rawValue
                end.lastLeaderEpoch = replica.lastLeaderEpoch
                end.logEndOffset = replica.logEndOffset
                ends.append(end)
            }
        }
        return ends
    }

    // MARK: Reassignments

    private func reassign(
        _ request: Kafka.AlterPartitionReassignments.Request, for caller: Caller
    ) async throws(Failure) -> [Kafka.AlterPartitionReassignments.Response.Topic] {
        typealias Topic = Kafka.AlterPartitionReassignments.Response.Topic
        var wire = WireAlterPartitionReassignmentsRequest()
        var results: [String: [Topic.Partition]] = [:]
        for topic in request.topics {
            for partition in topic.partitions {
                var reassignment = WireAlterPartitionReassignmentsRequest.Reassignment()
                reassignment.topic = topic.name
                reassignment.partition = partition.partition
                // A null list cancels the reassignment, as an empty one does in the gRPC API.
                reassignment.replicas = partition.replicas ?? []
                guard partition.replicas != [] else {
                    results[topic.name, default: []].append(
                        Topic.Partition(
                            partition: partition.partition, error: .invalidReplicaAssignment,
                            errorMessage: "a partition needs at least one replica"))
                    continue
                }
                wire.reassignments.append(reassignment)
            }
        }
        let response: WireAlterPartitionReassignmentsResponse = try await sendToController(
            "Admin/AlterPartitionReassignments", wire, for: caller)
        for result in response.results {
            results[result.topic, default: []].append(
                Topic.Partition(
                    partition: result.partition, error: ErrorCode(inResponse: result.error),
                    errorMessage: result.errorMessage.isEmpty ? nil : result.errorMessage))
        }
        return results.sorted { $0.key < $1.key }.map { Topic(name: $0.key, partitions: $0.value) }
    }

    private func reassignments(
        of requested: [Kafka.ListPartitionReassignments.Request.Topic]?, in image: MetadataImage
    ) -> [Kafka.ListPartitionReassignments.Response.Topic] {
        typealias Topic = Kafka.ListPartitionReassignments.Response.Topic
        var named: [String: Set<Int32>] = [:]
        for topic in requested ?? [] { named[topic.name, default: []].formUnion(topic.partitions) }
        let names = requested == nil ? Array(image.topicIDs.keys) : Array(named.keys)
        return names.sorted().compactMap { name in
            guard let topic = image.topic(named: name) else { return nil }
            let numbers = named[name]
            var moving: [Topic.Partition] = []
            for (index, state) in topic.partitions.enumerated() where state.isBeingReassigned {
                let number = Int32(index)
                guard numbers?.contains(number) ?? true else { continue }
                moving.append(
                    Topic.Partition(
                        partition: number, replicas: state.replicas.map(\.rawValue),
                        addingReplicas: state.addingReplicas.map(\.rawValue),
                        removingReplicas: state.replicas
                            .filter { !state.targetReplicas.contains($0) }.map(\.rawValue)))
            }
            return moving.isEmpty ? nil : Topic(name: name, partitions: moving)
        }
    }
}
