import Access
import AccessProtos
import AdminProtos
import BrokerServices
import DataProtos
import Essentials
import NIOCore
package import NodeCore
import RPC
import SwiftProtobuf

extension Router {
    /// Writes the administrative changes made through the methods registered so far, and their outcomes, to the audit
    /// log.
    ///
    /// - Parameter authenticatesNodes: if `false`, the forwarded header is trusted from any caller.
    package mutating func auditChanges(in file: AuditFile?, authenticatesNodes: Bool) {
        guard let file else { return }
        intercept { path, _, handler in
            guard let name = path.removingBytes(ofPrefix: "/millrace.v1."),
                let method = AuditedMethod.all[name]
            else { return handler }
            return { call in
                let (request, encoding) = (call.request, call.encoding)
                var audit = ChangeAudit(
                    file: file, caller: call.caller, operation: name,
                    isForwarded: call.isForwarded && (call.caller.isNode || !authenticatesNodes))
                // X10: every change is audited, including one whose call ended without an outcome.
                call.onOutcome = { outcome in
                    var response = ByteBuffer()
                    switch outcome ?? .failure(ChangeAudit.clientDisconnected) {
                    case .success(let buffers):
                        for buffer in buffers { response.writeImmutableBuffer(buffer) }
                    case .failure(let failure): audit.failure = failure
                    }
                    method.record(request, response, encoding, in: audit)
                }
                handler(call)
            }
        }
    }
}

/// The audit log entries of a gRPC or JSON method that makes a change.
struct AuditedMethod: Sendable {
    /// A larger request that changed nothing is not decoded, because it may have been rejected for its cost (X3).
    private static let maxRejectedRequestBytes = 4 << 10

    private let decodeAndRecord:
        @Sendable (ByteBuffer, ByteBuffer, PayloadEncoding, ChangeAudit) -> Void

    /// Writes the entries for one call; `response` is empty after a failure.
    func record(
        _ request: ByteBuffer, _ response: ByteBuffer, _ encoding: PayloadEncoding,
        in audit: ChangeAudit
    ) {
        guard request.readableBytes <= Self.maxRejectedRequestBytes || audit.mayHaveChangedState
        else {
            return audit.record("")
        }
        decodeAndRecord(request, response, encoding, audit)
    }

    /// Keyed by `Service/Method`; a test checks that no method is missing.
    static let all = topics.merging(cluster) { $1 }.merging(groups) { $1 }

    private static let topics: [String: AuditedMethod] = [
        "Admin/CreateTopic": AuditedMethod { (request: WireCreateTopicRequest, audit) in
            guard !request.validateOnly else { return }
            var shape = request
            (shape.name, shape.requestID, shape.configs) = ("", "", [:])
            let configs = request.configs.map { ChangeAudit.config($0, $1) }.sorted()
            audit.record(
                ChangeAudit.topic(request.name),
                ([shape.auditText] + configs).joined(separator: " "))
        },
        "Admin/DeleteTopic": loggingWholeRequest(WireDeleteTopicRequest.self) {
            ChangeAudit.topic($0.name)
        },
        "Admin/CreatePartitions": loggingWholeRequest(WireCreatePartitionsRequest.self) {
            $0.validateOnly ? nil : ChangeAudit.topic($0.name)
        },
        "Admin/DeleteRecords": loggingWholeRequest(WireDeleteRecordsRequest.self) {
            ChangeAudit.topic($0.topic)
        },
        "Admin/RestoreTopic": loggingWholeRequest(WireRestoreTopicRequest.self) {
            $0.validateOnly ? nil : ChangeAudit.topic($0.name.isEmpty ? $0.topicID : $0.name)
        },
        "Admin/AlterConfigs": AuditedMethod { (request: WireAlterConfigsRequest, audit) in
            guard !request.validateOnly else { return }
            let name = request.resourceName.truncated
            let resource =
                switch request.resourceType {
                case .topic: ChangeAudit.topic(name)
                case .group: ChangeAudit.group(name)
                case .broker: "broker:" + name
                case .cluster, .unspecified, .UNRECOGNIZED: "cluster"
                }
            audit.record(
                resource,
                request.changes.map {
                    "\($0.operation) "
                        + ChangeAudit.config($0.name, $0.operation == .delete ? nil : $0.value)
                }.joined(separator: ", "))
        },
        "Admin/AlterPartitionReassignments": AuditedMethod(results: {
            (
                request: WireAlterPartitionReassignmentsRequest,
                response: WireAlterPartitionReassignmentsResponse, audit
            ) in
            guard !request.validateOnly else { return }
            let errors = errorsByPartition(
                response.results.map { ($0.topic, $0.partition, $0.error) })
            for move in request.reassignments {
                let error = errors[PartitionName(topic: move.topic, partition: move.partition)]
                audit.record(ChangeAudit.topic(move.topic), move.auditText, errors: [error])
            }
        }),
        "Admin/AlterReplicaLogDirs": AuditedMethod(results: {
            (
                request: WireAlterReplicaLogDirsRequest, response: WireAlterReplicaLogDirsResponse,
                audit
            ) in
            let errors = errorsByPartition(
                response.results.map { ($0.topic, $0.partition, $0.error) })
            for move in request.moves {
                let error = errors[PartitionName(topic: move.topic, partition: move.partition)]
                audit.record(ChangeAudit.topic(move.topic), move.auditText, errors: [error])
            }
        }),
        "Admin/ElectLeaders": AuditedMethod(results: {
            (request: WireElectLeadersRequest, response: WireElectLeadersResponse, audit) in
            let results = response.results.filter { $0.error != ErrorCode.electionNotNeeded.name }
            if results.isEmpty { audit.record("cluster", request.auditText) }
            for result in results {
                audit.record(
                    ChangeAudit.topic(result.topic),
                    "\(request.electionType) election in partition \(result.partition)",
                    errors: [ErrorCode(inResponse: result.error)])
            }
        }),
    ]

    private static let cluster: [String: AuditedMethod] = [
        "Admin/UseStrayLog": loggingWholeRequest(WireUseStrayLogRequest.self) { _ in "cluster" },
        "Admin/DeleteStrayLogs": loggingWholeRequest(WireDeleteStrayLogsRequest.self) { _ in
            "cluster"
        },
        "Admin/UnregisterBroker": loggingWholeRequest(WireUnregisterBrokerRequest.self) {
            "broker:\($0.id)"
        },
        "Admin/UpdateFeatures": loggingWholeRequest(WireUpdateFeaturesRequest.self) {
            $0.validateOnly ? nil : "cluster"
        },
        "Quorum/AddVoter": loggingWholeRequest(WireAddVoterRequest.self) { "voter:\($0.id)" },
        "Quorum/RemoveVoter": loggingWholeRequest(WireRemoveVoterRequest.self) { "voter:\($0.id)" },
        "Quorum/TransferLeadership": loggingWholeRequest(WireTransferLeadershipRequest.self) { _ in
            "cluster"
        },
        "Access/AlterAccess": AuditedMethod { (request: WireAlterAccessRequest, audit) in
            for wire in request.changes where !request.validateOnly {
                // The description omits salts and keys.
                let change = try? AccessChange(wire)
                audit.record(change?.auditName ?? "cluster", change?.description ?? "")
            }
        },
    ]

    private static let groups: [String: AuditedMethod] = [
        "Groups/DeleteGroup": loggingWholeRequest(WireDeleteGroupRequest.self) {
            ChangeAudit.group($0.group)
        },
        "Groups/DeleteOffsets": AuditedMethod(results: {
            (request: WireDeleteOffsetsRequest, response: WireDeleteOffsetsResponse, audit) in
            audit.record(
                ChangeAudit.group(request.group), request.auditText,
                errors: response.results.map { ErrorCode(inResponse: $0.error) })
        }),
        "Queues/Configure": loggingWholeRequest(WireConfigureQueueRequest.self) {
            ChangeAudit.group($0.group)
        },
        "Queues/Redeliver": loggingWholeRequest(WireRedeliverRequest.self) {
            ChangeAudit.group($0.group)
        },
        "Queues/AlterOffsets": loggingWholeRequest(WireAlterQueueOffsetsRequest.self) {
            ChangeAudit.group($0.group)
        },
        "Queues/DeleteOffsets": loggingWholeRequest(WireDeleteQueueOffsetsRequest.self) {
            ChangeAudit.group($0.group)
        },
        "Queues/Delete": loggingWholeRequest(WireDeleteQueueRequest.self) {
            ChangeAudit.group($0.group)
        },
        "Transactions/Abort": loggingWholeRequest(WireAbortTransactionRequest.self) {
            AccessResource.transactionalID($0.transactionalID).auditName
        },
        "Transactions/AbortInPartition": loggingWholeRequest(WireAbortInPartitionRequest.self) {
            ChangeAudit.topic($0.topic)
        },
    ]

    /// An undecodable request has changed nothing and gets no entry.
    private init<Request: Message>(_ body: @escaping @Sendable (Request, ChangeAudit) -> Void) {
        decodeAndRecord = { request, _, encoding, audit in
            if let request = try? encoding.decodeRequest(Request.self, from: request) {
                body(request, audit)
            }
        }
    }

    /// For a method whose response has a result for each partition.
    private init<Request: Message, Response: Message>(
        results body: @escaping @Sendable (Request, Response, ChangeAudit) -> Void
    ) {
        decodeAndRecord = { request, response, encoding, audit in
            guard let request = try? encoding.decodeRequest(Request.self, from: request) else {
                return
            }
            body(
                request, (try? encoding.decode(Response.self, from: response)) ?? Response(), audit)
        }
    }

    /// Logs the whole request, which must hold no secret, unless `resource` returns `nil`.
    private static func loggingWholeRequest<Request: Message>(
        _ type: Request.Type, resource: @escaping @Sendable (Request) -> String?
    ) -> AuditedMethod {
        AuditedMethod { (request: Request, audit) in
            if let resource = resource(request) { audit.record(resource, request.auditText) }
        }
    }

    private static func errorsByPartition(_ results: [(String, Int32, String)]) -> [PartitionName:
        ErrorCode]
    {
        results.reduce(into: [:]) { errors, result in
            errors[PartitionName(topic: result.0, partition: result.1)] = ErrorCode(
                inResponse: result.2)
        }
    }
}

extension Message {
    fileprivate var auditText: String { (try? jsonString()) ?? "" }
}

extension AccessChange {
    fileprivate var auditName: String {
        switch self {
        case .rule(let rule, _): rule.scope.resource.auditName
        case .credential(let user, _, _), .roles(let user, _): ChangeAudit.user(user)
        case .quota(let key, _): key.auditName
        case .saltKey: "cluster"
        }
    }
}
