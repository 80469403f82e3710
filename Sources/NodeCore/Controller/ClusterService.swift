package import AdminProtos
package import Controller
package import Essentials
package import Metadata
package import SwiftProtobuf

/// Authorizes administrative requests on a broker, and forwards them to the active controller.
package struct ClusterService: Sendable {
    private let metadata: BrokerMetadata
    private let forwarder: ActiveControllerForwarder
    private let authorizer: Authorizer

    package init(
        metadata: BrokerMetadata, forwarder: ActiveControllerForwarder, authorizer: Authorizer
    ) {
        self.metadata = metadata
        self.forwarder = forwarder
        self.authorizer = authorizer
    }

    /// Authorizes an operation that this broker serves itself, or prepares before it calls `send`.
    package func authorize(_ operation: AdminOperation, of caller: Caller) throws(Failure) {
        try authorizer.require(operation, of: caller)
    }

    /// Authorizes a request that is forwarded unchanged.
    package func authorize(request: any AdminRequest, of caller: Caller) throws(Failure) {
        try authorizer.require(request: request, of: caller)
    }

    /// Authorizes an operation that is served from this broker's metadata, and returns the image.
    package func image(for operation: AdminOperation, of caller: Caller) throws(Failure)
        -> MetadataImage
    {
        try authorize(operation, of: caller)
        return metadata.current
    }

    /// Authorizes a request, and returns the active controller's response.
    package func send<Response: Message & Sendable>(
        _ request: some AdminRequest, to path: String, timeout: Duration, for caller: Caller
    ) async throws(Failure) -> Response {
        try authorize(request: request, of: caller)
        do {
            return try await forwarder.call(path, request, for: caller.principal, timeout: timeout)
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
        return try await ControllerClient(forwarder: forwarder)
            .createTopic(topic, validateOnly: validateOnly)
    }

    /// Auto-creates a topic named in a Kafka Metadata request, and records that in the audit log.
    package func createTopicAutomatically(_ name: String, for caller: Caller) async throws {
        try await createTopic(NewTopic(name: name), for: caller)
        guard let file = authorizer.audit.file else { return }
        ChangeAudit(file: file, caller: caller, operation: "kafka/Metadata")
            .record(ChangeAudit.topic(name), "created automatically")
    }
}
