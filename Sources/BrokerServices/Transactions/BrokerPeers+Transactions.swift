import DataProtos
package import Essentials
package import Metadata
package import NodeCore
import RPC
package import Replicas
import StateProtos
import SwiftProtobuf
package import Transactions

extension BrokerPeers: TransactionPeers {
    package func addOrVerifyParticipant(
        _ entry: TransactionVerificationCache.Entry, adds: Bool, at coordinator: BrokerRegistration,
        _ call: ServiceCall<Int64>
    ) {
        let request = WireEnlistRequest.with {
            $0.transactionalID = entry.transactionalID
            $0.producer = entry.producer.wire
            $0.participant = entry.participant.wire
            $0.addIfMissing = adds
        }
        send(
            request, to: coordinator, MethodPath.participants + "Enlist",
            timeout: .seconds(7), for: call
        ) {
            (response: WireEnlistResponse) in response.transactionNumber
        }
    }

    package func write(
        _ marker: Marker, in leaderEpoch: LeaderEpoch, at broker: BrokerRegistration,
        _ call: ServiceCall<Void>
    ) {
        let request = WireWriteMarkerRequest.with {
            $0.participant = marker.participant.wire
            $0.decision = marker.decision.wire
            $0.transactionNumber = marker.number
            $0.coordinatorEpoch = marker.coordinatorEpoch
            $0.leaderEpoch = leaderEpoch.rawValue
        }
        // A short timeout, because a stalled leader is replaced within a session timeout.
        send(
            request, to: broker, MethodPath.participants + "WriteMarker",
            timeout: .seconds(3), for: call
        ) {
            (_: WireWriteMarkerResponse) in
        }
    }

    package func fence(
        _ producer: ProducerEpoch, abortsOngoing: Bool, in partition: Int32,
        at coordinator: BrokerRegistration, _ call: ServiceCall<Void>
    ) {
        let request = WireFenceProducerRequest.with {
            $0.coordinatorPartition = partition
            $0.producer = producer.wire
            $0.abortOngoing = abortsOngoing
        }
        send(
            request, to: coordinator, MethodPath.participants + "FenceProducer",
            timeout: .seconds(10), for: call
        ) {
            (_: WireFenceProducerResponse) in
        }
    }

    package func abortTransaction(
        in partition: PartitionName, start: Offset, at leader: BrokerRegistration,
        _ call: ServiceCall<Void>
    ) {
        let request = WireAbortInPartitionRequest.with {
            ($0.topic, $0.partition) = (partition.topic, partition.partition)
            $0.transactionStart = start.rawValue
        }
        send(
            request, to: leader, MethodPath.transactions + "AbortInPartition",
            timeout: .seconds(30), for: call
        ) {
            (_: WireAbortTransactionResponse) in
        }
    }

    package func describeProducers(
        _ request: ProducersRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<[ProducersRequest.Producer]>
    ) {
        let wire = WireDescribeProducersRequest.with {
            ($0.topic, $0.partition) = (request.partition.topic, request.partition.partition)
            $0.openOnly = request.isOpenOnly
        }
        send(
            wire, to: leader, MethodPath.transactions + "DescribeProducers", timeout: .seconds(10),
            for: call
        ) {
            (response: WireDescribeProducersResponse) in
            response.producers.map(ProducersRequest.Producer.init)
        }
    }
}

extension ProducersRequest.Producer {
    fileprivate init(_ wire: WirePartitionProducer) {
        self.init(
            id: wire.producerID, epoch: Int16(clamping: wire.producerEpoch),
            lastSequence: wire.lastSequence,
            lastTimestamp: wire.lastTimestamp, coordinatorEpoch: wire.coordinatorEpoch,
            transactionStart: wire.hasTransactionStart ? Offset(wire.transactionStart) : nil)
    }
}
