import BrokerServices
import DataProtos
import Essentials
import NodeCore
import RPC
import Replicas

/// Handles `millrace.v1.Broker/ListOffsets`.
enum ListOffsetsHandler {
    static func register(_ partitions: PartitionService, in router: inout Router) {
        router.serve(MethodPath.listOffsets) { call throws(Failure) in
            let request = try OffsetRequest(try call.decode(WireListOffsetsRequest.self))
            partitions.perform(request, call.responding { WireListOffsetsResponse($0) })
        }
    }
}

extension OffsetRequest {
    fileprivate init(_ wire: WireListOffsetsRequest) throws(Failure) {
        let query: OffsetQuery
        switch wire.position {
        case .earliest?: query = .earliest
        case .latest?: query = .latest
        case .maxTimestamp?: query = .maxTimestamp
        case .timestamp(let timestamp)?: query = .timestamp(timestamp)
        case .atOffset(let offset)?: query = .record(at: Offset(offset))
        case nil:
            throw Failure(
                .invalidRequest,
                "one of `earliest`, `latest`, `max_timestamp`, `timestamp` or `at_offset` is required"
            )
        }
        self.init(
            partition: PartitionName(topic: wire.topic, partition: wire.partition), query: query,
            currentLeaderEpoch: wire.hasCurrentLeaderEpoch
                ? LeaderEpoch(wire.currentLeaderEpoch) : nil,
            isolation: ReadIsolation(wire.isolation))
    }
}

extension WireListOffsetsResponse {
    fileprivate init(_ outcome: OffsetOutcome) {
        self.init()
        if let found = outcome.offset { offset = found.rawValue }
        if let time = outcome.timestamp { timestamp = time }
        leaderEpoch = outcome.leaderEpoch.rawValue
        stalenessMs = outcome.stalenessMilliseconds
    }
}
