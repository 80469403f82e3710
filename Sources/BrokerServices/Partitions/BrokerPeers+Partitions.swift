import AdminProtos
import DataProtos
package import Essentials
package import Metadata
import NIOCore
package import NodeCore
import RPC
package import Replicas
package import SwiftProtobuf

extension BrokerPeers: LeaderPeers {
    package func produce(
        _ request: ProduceRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<ProduceOutcome>
    ) {
        forward(
            leader, MethodPath.produce, request.buffers, timeout: request.timeout + .seconds(1),
            for: call
        ) { (response: WireProduceResponse) throws(Failure) in try ProduceOutcome(response) }
    }

    package func fetch(
        _ request: FetchRecordsRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<FetchOutcome>
    ) {
        send(
            WireFetchRequest(request), to: leader, MethodPath.fetch,
            timeout: request.maxWait + .seconds(10), over: .fetches, for: call
        ) { (response: WireFetchResponse) in FetchOutcome(response) }
    }

    package func findOffset(
        _ request: OffsetRequest, at leader: BrokerRegistration,
        _ call: ServiceCall<OffsetOutcome>
    ) {
        send(
            WireListOffsetsRequest(request), to: leader, MethodPath.listOffsets,
            timeout: .seconds(10), for: call
        ) { (response: WireListOffsetsResponse) in OffsetOutcome(response) }
    }

    package func search(
        _ request: SearchRequest, at leader: BrokerRegistration, _ call: ServiceCall<SearchOutcome>
    ) {
        send(
            WireSearchRequest(request), to: leader, MethodPath.search, timeout: .seconds(30),
            over: .searches, for: call
        ) { (response: WireSearchResponse) in SearchOutcome(response) }
    }

    package func deleteRecords(
        _ request: DeleteRecordsRequest, at leader: BrokerRegistration, _ call: ServiceCall<Offset>
    ) {
        send(
            WireDeleteRecordsRequest(request), to: leader, MethodPath.deleteRecords,
            timeout: request.timeout + .seconds(10), for: call
        ) { (response: WireDeleteRecordsResponse) in Offset(response.logStartOffset) }
    }

    package func send<Response: Message, Output>(
        _ request: some Message, to leader: BrokerRegistration, _ path: String, timeout: Duration,
        over purpose: Purpose = .calls, for call: ServiceCall<Output>,
        _ read: @escaping @Sendable (Response) throws(Failure) -> Output
    ) {
        do throws(Failure) {
            forward(
                leader, path, [try PayloadEncoding.protobuf.encode(request)], timeout: timeout,
                over: purpose, for: call, read)
        } catch {
            call.fail(error)
        }
    }
}
