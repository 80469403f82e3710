import AdminProtos
import BrokerServices
import Essentials
import NodeCore
import RPC
import SwiftProtobuf

/// Handles `millrace.v1.Admin/DeleteRecords`.
enum DeleteRecordsHandler {
    static func register(_ partitions: PartitionService, in router: inout Router) {
        router.serve(MethodPath.deleteRecords) { call throws(Failure) in
            let request = try DeleteRecordsRequest(try call.decode(WireDeleteRecordsRequest.self))
            partitions.perform(
                request,
                call.responding { start in
                    WireDeleteRecordsResponse.with { $0.logStartOffset = start.rawValue }
                })
        }
    }
}

extension DeleteRecordsRequest {
    fileprivate init(_ wire: WireDeleteRecordsRequest) throws(Failure) {
        guard wire.beforeOffset >= -1 else {
            throw Failure(
                .invalidRequest,
                "before_offset must be an offset, or -1 for the high watermark")
        }
        self.init(
            partition: PartitionName(topic: wire.topic, partition: wire.partition),
            before: wire.beforeOffset < 0 ? nil : Offset(wire.beforeOffset),
            timeout: .milliseconds(wire.timeoutMs > 0 ? wire.timeoutMs : 30_000))
    }
}
