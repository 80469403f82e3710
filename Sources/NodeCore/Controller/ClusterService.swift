package import AdminProtos
package import Controller
package import Essentials
package import Metadata
package import Network
package import SwiftProtobuf

/// Authorizes administrative requests on the node that received them, and forwards them to the active controller.
package struct ClusterService: Sendable {
    /// Returns this node's current metadata.
    package let metadata: @Sendable () -> MetadataImage
    package let quotaManager: ClientQuotaManager
    /// The context of each of this node's TLS listeners, by name.
    package let serverTLS: [String: TLSContext]
    private let forwarder: ActiveControllerForwarder
    private let authorizer: Authorizer

    package init(
        metadata: @escaping @Sendable () -> MetadataImage, forwarder: ActiveControllerForwarder,
        security: NodeSecurity
    ) {
        self.metadata = metadata
        self.forwarder = forwarder
        authorizer = security.authorizer
        quotaManager = security.quotaManager
        serverTLS = security.serverTLS
    }

    package func visibility(for caller: Caller) -> Visibility {
        Visibility(authorizer, for: caller)
    }

    /// Returns the number of partitions that a request would create or delete; the default count is taken as 1.
    package func mutations(by request: any AdminRequest) -> Int {
        func partitions(of name: String) -> Int {
            metadata().topic(named: name)?.partitions.count ?? 0
        }
        switch request {
        case let request as WireCreateTopicRequest where !request.validateOnly:
            return max(1, Int(request.partitions), request.assignments.count)
        case let request as WireCreatePartitionsRequest where !request.validateOnly:
            return max(0, Int(request.partitions) - partitions(of: request.name))
        case let request as WireDeleteTopicRequest: return partitions(of: request.name)
        default: return 0
        }
    }

    /// Authorizes an operation that this node serves itself, or prepares before it calls `send`.
    package func authorize(_ operation: AdminOperation, of caller: Caller) throws(Failure) {
        try authorizer.require(operation, of: caller)
    }

    /// Authorizes a request that is forwarded unchanged.
    package func authorize(request: any AdminRequest, of caller: Caller) throws(Failure) {
        try authorizer.require(request: request, of: caller)
    }

    /// Authorizes an operation that is served from this node's metadata, and returns the image.
    package func image(for operation: AdminOperation, of caller: Caller) throws(Failure)
        -> MetadataImage
    {
        try authorize(operation, of: caller)
        return metadata()
    }

    /// Authorizes a request, and returns the active controller's response.
    package func send<Response: Message & Sendable>(
        _ request: some AdminRequest, to path: String, as operation: AdminOperation? = nil,
        timeout: Duration, for caller: Caller
    ) async throws(Failure) -> Response {
        try authorizer.require(request: request, as: operation, of: caller)
        let mutations = mutations(by: request)
        do {
            let response: Response = try await forwarder.call(
                path, request, for: caller.principal, timeout: timeout)
            quotaManager.charge(mutations: mutations, of: caller)
            return response
        } catch {
            throw Failure(error)
        }
    }

    @discardableResult
    package func createTopic(
        _ topic: NewTopic, validateOnly: Bool = false, for caller: Caller
    ) async throws -> WireCreateTopicResponse {
        try authorize(.createTopic(topic.name), of: caller)
        var topic = topic
        topic.owner = caller.principal
        let created = try await ControllerClient(forwarder: forwarder)
            .createTopic(topic, validateOnly: validateOnly)
        if !validateOnly { quotaManager.charge(mutations: Int(created.partitions), of: caller) }
        return created
    }

    /// Auto-creates a topic named in a Kafka Metadata request, and records that in the audit log.
    package func createTopicAutomatically(_ name: String, for caller: Caller) async throws {
        try quotaManager.checkMutationQuota(of: caller)
        try await createTopic(NewTopic(name: name), for: caller)
        guard let file = authorizer.audit.file else { return }
        ChangeAudit(file: file, caller: caller, operation: "kafka/Metadata")
            .record(ChangeAudit.topic(name), "created automatically")
    }
}
