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
        MetadataHandler.register(services.metadata, in: &self)
        ProduceHandler(partitions: services.partitions).register(in: &self)
        FetchHandler(partitions: services.partitions).register(in: &self)
        ListOffsetsHandler.register(services.partitions, in: &self)
        SearchHandler.register(services.partitions, in: &self)
        DeleteRecordsHandler.register(services.partitions, in: &self)
        ProducerIDsHandler.register(services.transactions, in: &self)
        LogDirsHandler.register(services.logDirs, in: &self)
        ReplicaFetchHandler.register(services.replicaFetches, in: &self)
        GroupsHandler(groups: services.groups, partitions: services.partitions, peers: peers)
            .register(in: &self)
        TransactionsHandler(
            transactions: services.transactions, markers: services.markers, peers: peers
        )
        .register(in: &self)
        serve(services.shareGroups)
    }

    /// Registers `millrace.v1.Queues`.
    private mutating func serve(_ shareGroups: ShareGroupService) {
        var acquire = shareGroups.acquire
        acquire.maxWait = { ShareGroupService.maxWait(of: $0) }
        acquire.register(in: &self)
        shareGroups.acknowledge.register(in: &self)
        shareGroups.configure.register(in: &self)
        shareGroups.redeliver.register(in: &self)
        shareGroups.alterOffsets.register(in: &self)
        shareGroups.deleteOffsets.register(in: &self)
        shareGroups.describe.register(in: &self)
        shareGroups.delete.register(in: &self)
        serve(MethodPath.queues + "List") { call in
            shareGroups.list(
                call.responding { groups in WireListQueuesResponse.with { $0.groups = groups } })
        }
    }
}

extension CoordinatorMethod {
    func register(in router: inout Router) {
        router.serve(path, maxRequestBytes: maxRequestBytes) { call throws(Failure) in
            let request = try call.decode(Request.self)
            call.idleTime = maxWait(request)
            self(request, call.responding { $0 })
        }
    }
}
