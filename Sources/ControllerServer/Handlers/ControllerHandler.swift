import Controller
import Essentials
import NodeCore
import PeerProtos
package import RPC
import SwiftProtobuf

/// Handles `millrace.internal.v1.Controller`, the requests of brokers to the active controller.
package enum ControllerHandler {
    package static func register(_ controller: ControllerService, in router: inout Router) {
        router.serve(MethodPath.registerBroker) { call throws(Failure) in
            controller.register(
                try RegistrationRequest(try call.decode(WireRegisterBrokerRequest.self)),
                over: call,
                call.responding(mayBeForwarded: false) { WireRegisterBrokerResponse($0) })
        }
        router.serve(MethodPath.heartbeat) { call throws(Failure) in
            controller.heartbeat(
                HeartbeatRequest(try call.decode(WireHeartbeatRequest.self)), over: call,
                call.responding(mayBeForwarded: false) { WireHeartbeatResponse($0) })
        }
        router.serve(MethodPath.alterPartition, maxRequestBytes: Router.largeRequestBytes) {
            call throws(Failure) in
            controller.alterPartition(
                try AlterPartitionRequest(try call.decode(WireAlterPartitionRequest.self)),
                call.responding(mayBeForwarded: false) { WireAlterPartitionResponse($0) })
        }
        router.serve(MethodPath.reportReplicas, maxRequestBytes: Router.largeRequestBytes) {
            call throws(Failure) in
            let report = try ReplicaReport(try call.decode(WireReportReplicasRequest.self))
            controller.report(
                report,
                call.responding(mayBeForwarded: false) {
                    WireReportReplicasResponse($0, to: report)
                })
        }
        router.serve(MethodPath.reportLoad, maxRequestBytes: Router.largeRequestBytes) {
            call throws(Failure) in
            let needsFullReport = try controller.recordLoad(
                try LoadReport(try call.decode(WireReportLoadRequest.self)))
            var response = WireReportLoadResponse()
            response.needsFullReport = needsFullReport
            call.respond(response)
        }
        router.serve(MethodPath.allocateProducerIDs) { call throws(Failure) in
            let request = try call.decode(WireAllocateProducerIdsRequest.self)
            controller.allocateProducerIDs(
                broker: NodeID(request.brokerID), epoch: BrokerEpoch(request.brokerEpoch),
                call.responding(mayBeForwarded: false) { block in
                    WireAllocateProducerIdsResponse.with {
                        ($0.firstProducerID, $0.count) = (block.first, block.count)
                    }
                })
        }
    }
}

extension ServerCall: BrokerConnection {}
