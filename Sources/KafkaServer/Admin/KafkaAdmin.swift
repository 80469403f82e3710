import Configuration
import Essentials
import Metadata
import NodeCore
import SwiftProtobuf

/// Handles Kafka's admin APIs, on any broker or controller.
///
/// Requests go to the active controller or to the same services as those of the gRPC API, so the same rules apply.
struct KafkaAdmin: Sendable {
    let services: AdminServices
    let propagation: MetadataPropagation
    let configuration: NodeConfiguration

    /// The timeout of requests to the active controller.
    static let controllerTimeout = Duration.seconds(20)

    var metadata: MetadataImage { services.cluster.metadata() }

    /// Authorizes a request as the gRPC API does (X6), and sends it to the active controller.
    ///
    /// - Parameter method: `Service/Method` of `millrace.v1`.
    func sendToController<Response: Message & Sendable>(
        _ method: String, _ request: some AdminRequest, for caller: Caller,
        as operation: AdminOperation? = nil, timeout: Duration = KafkaAdmin.controllerTimeout,
        returning: Response.Type = Response.self
    ) async throws(Failure) -> Response {
        try await services.cluster.send(
            request, to: "/millrace.v1." + method, as: operation, timeout: timeout, for: caller)
    }
}

extension Failure {
    /// The error code and message for a Kafka response.
    var kafkaError: (ErrorCode?, String?) { (kafkaCode, message) }
}
