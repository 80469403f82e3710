import AdminProtos
import Controller
import Essentials
import NodeCore

extension AdminHandler {
    static let load = [
        AdminMethod("Admin/DescribeLoad") {
            (request: WireDescribeLoadRequest, admin, call: ServiceCall<LoadDescription>) in
            admin.describeLoad(
                partitions: Int(request.partitions), topics: Set(request.topics), call)
        } response: { load in
            WireDescribeLoadResponse(load)
        },
        AdminMethod("Admin/PlanDrain") {
            (
                request: WirePlanDrainRequest, admin,
                call: ServiceCall<[ReassignmentPlanner.Move]>
            ) throws(Failure) in
            guard !request.brokers.isEmpty else {
                throw Failure(.invalidRequest, "`brokers` must name at least one broker to drain")
            }
            admin.planDrain(of: Set(request.brokers.map { NodeID($0) }), call)
        } response: { moves in
            var response = WirePlanDrainResponse()
            response.moves = moves.map { move in
                var wire = WirePlanDrainResponse.Move()
                wire.topic = move.topic
                wire.partition = move.partition
                wire.replicas = move.to.map(\.rawValue)
                wire.from = move.from.map(\.rawValue)
                wire.bytes = move.bytes &* Int64(move.added.count)
                return wire
            }
            response.bytes = response.moves.reduce(0) { $0 &+ $1.bytes }
            return response
        },
    ]
}
