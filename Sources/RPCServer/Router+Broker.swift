package import BrokerServices
import DataProtos
import Essentials
package import NodeCore
import RPC
import SwiftProtobuf

extension Router {
    /// Registers the gRPC and JSON methods that a broker serves or forwards to another broker.
    package init(_ services: Services, peers: BrokerPeers) {
        self.init()
        MetadataDoor.register(services.metadata, in: &self)
        ProduceDoor(partitions: services.partitions).register(in: &self)
        FetchDoor(partitions: services.partitions).register(in: &self)
        ListOffsetsDoor.register(services.partitions, in: &self)
        SearchDoor.register(services.partitions, in: &self)
        DeleteRecordsDoor.register(services.partitions, in: &self)
        ProducerIDsDoor.register(services.transactions, in: &self)
        LogDirsDoor.register(services.logDirs, in: &self)
        ReplicaFetchDoor.register(services.replicaFetches, in: &self)
        GroupsDoor(groups: services.groups, partitions: services.partitions, peers: peers)
            .register(in: &self)
        TransactionsDoor(
            transactions: services.transactions, markers: services.markers, peers: peers
        )
        .register(in: &self)
        serve(services.queues)
    }

    /// Registers `millrace.v1.Queues`.
    private mutating func serve(_ shareGroups: ShareGroupService) {
        var acquire = shareGroups.acquire
        acquire.maxWait = { ShareGroupService.maxWait(of: $0) }
        acquire.register(in: &self)
        shareGroups.acknowledge.register(in: &self)
        shareGroups.configure.register(in: &self)
        shareGroups.redeliver.register(in: &self)
        shareGroups.describe.register(in: &self)
        shareGroups.delete.register(in: &self)
        serve(MethodPath.queues + "List") { call in
            shareGroups.list(
                call.answering { groups in WireListQueuesResponse.with { $0.groups = groups } })
        }
    }
}

extension CoordinatorMethod {
    func register(in router: inout Router) {
        router.serve(path, maxRequestBytes: maxRequestBytes) { call throws(Failure) in
            let request = try call.decode(Request.self)
            call.idleTime = maxWait(request)
            self(request, call.answering { $0 })
        }
    }
}
