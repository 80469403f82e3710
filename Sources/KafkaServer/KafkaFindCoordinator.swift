import BrokerServices
import Coordination
import Essentials
import HashTreeCollections
import KafkaWire
import Metadata
import NIOCore
import NodeCore

/// Handles `FindCoordinator` for groups and transactional ids.
struct KafkaFindCoordinator: Sendable {
    private typealias Response = Kafka.FindCoordinator.Response

    let groups: GroupService
    let transactions: TransactionService

    func findCoordinator(
        _ request: Kafka.FindCoordinator.Request, for call: KafkaCall<Kafka.FindCoordinator>
    ) {
        let keys = call.version >= 4 ? request.coordinatorKeys : [request.key]
        switch request.keyType {
        case 0:
            find(keys, among: groups.coordinators, for: call) { group throws(Failure) in
                try groups.authorize(GroupAccess(.describe, group), of: call.caller)
            }
        case 1:
            find(keys, among: transactions.coordinators, for: call) { id throws(Failure) in
                try transactions.authorize(.describe(id: id), of: call.caller)
            }
        default:
            let failure = Failure(
                .invalidRequest,
                "only group and transaction coordinators can be looked up")
            respond(keys.map { Response.Coordinator(key: $0, failure) }, call)
        }
    }

    private func find<State>(
        _ keys: [String], among coordinators: Coordinators<State>,
        for call: KafkaCall<Kafka.FindCoordinator>, authorize: (String) throws(Failure) -> Void
    ) {
        let denials = keys.map { key -> Failure? in
            do throws(Failure) {
                try authorize(key)
                return nil
            } catch {
                return error
            }
        }
        let allowed = zip(keys, denials).filter { $1 == nil }.map(\.0)
        let plan = CoordinatorLookups(for: allowed, partitionCount: coordinators.leaders.count)
        let whole: ServiceCall<[Result<BrokerRegistration, Failure>]> = call.forService { result in
            let found = (try? result.get()) ?? []
            respond(
                zip(keys, denials).map { key, denial in
                    switch denial.map(Result.failure) ?? plan.result(for: key, in: found) {
                    case .success(let broker):
                        Response.Coordinator(key: key, broker.advertised(to: call.caller))
                    case .failure(let failure): Response.Coordinator(key: key, failure)
                    }
                }, call)
        }
        let collector = ResultCollector(count: plan.lookupKeys.count, for: whole)
        let lookups = plan.lookupKeys.indices.map { index in
            ServiceCall<BrokerRegistration>(
                from: call.caller, on: call.eventLoop, mayBeForwarded: true
            ) {
                collector.record($0, at: index)
            }
        }
        whole.whenCancelled { for lookup in lookups { lookup.cancel() } }
        for (group, lookup) in zip(plan.lookupKeys, lookups) {
            coordinators.findBroker(group, lookup)
        }
    }

    private func respond(
        _ coordinators: [Response.Coordinator], _ call: KafkaCall<Kafka.FindCoordinator>
    ) {
        var response = Response(coordinators: coordinators)
        if let first = coordinators.first {
            // Versions before 4 have the single result in top-level fields.
            response.error = first.error
            response.errorMessage = first.errorMessage
            response.nodeID = first.nodeID
            response.host = first.host
            response.port = first.port
        }
        call.respond(response)
    }
}

/// Plans the coordinator lookups for many keys: one lookup serves all keys of the same partition.
struct CoordinatorLookups: Sendable {
    /// The keys to look up.
    private(set) var lookupKeys: [String] = []
    /// The index in `lookupKeys` of each partition's key.
    private var indices: [Int32: Int] = [:]
    private let partitionCount: Int

    /// - Parameter partitionCount: 0 if the coordinators' topic does not exist yet; one lookup then creates it.
    init(for keys: [String], partitionCount: Int) {
        self.partitionCount = partitionCount
        for key in keys {
            let partition = partition(of: key)
            guard indices[partition] == nil else { continue }
            indices[partition] = lookupKeys.count
            lookupKeys.append(key)
        }
    }

    private func partition(of key: String) -> Int32 {
        partitionCount > 0 ? coordinatingPartition(of: key, count: partitionCount) : 0
    }

    /// - Parameter found: the results of the lookups for `lookupKeys`.
    func result<Found>(
        for key: String, in found: [Result<Found, Failure>]
    ) -> Result<Found, Failure> {
        guard let index = indices[partition(of: key)], index < found.count else {
            return .failure(Failure(.coordinatorNotAvailable, "the lookup was cancelled"))
        }
        if partitionCount == 0, key != lookupKeys[index], case .success = found[index] {
            return .failure(
                Failure(
                    .coordinatorNotAvailable,
                    "the coordinators' internal topic has just been created; retry"
                ))
        }
        return found[index]
    }
}

extension Kafka.FindCoordinator.Response.Coordinator {
    fileprivate init(key: String, _ broker: BrokerRegistration) {
        self.init(
            key: key, nodeID: broker.id.rawValue, host: broker.host,
            port: Int32(clamping: broker.port))
    }

    fileprivate init(key: String, _ failure: Failure) {
        self.init(
            key: key, nodeID: -1, port: -1, error: failure.kafkaCode, errorMessage: failure.message)
    }
}
