import BrokerServices
import Configuration
import Essentials
import KafkaWire
import Metadata
import NIOCore
import NodeCore
import RPC
import SwiftProtobuf

/// What operators and their tools ask of the cluster.
///
/// Any broker takes these calls. Whatever the active controller decides it is asked for as by the gRPC door, so that the
/// same rules hold; what concerns partitions and disks goes to the same services.
struct KafkaAdmin: Sendable {
    let services: Services
    let spread: MetadataSpread
    let configuration: NodeConfiguration

    /// How long the active controller may take.
    private static let patience = Duration.seconds(20)

    var metadata: MetadataImage { services.metadata.metadata.current }

    /// Asks the active controller, if the caller could do that through the gRPC door.
    ///
    /// - Parameter method: `Service/Method` of `millrace.v1`.
    func ask<Answer: Message & Sendable>(
        _ method: String, _ request: some AdminRequest, for caller: Caller,
        returning: Answer.Type = Answer.self
    ) async throws(Failure) -> Answer {
        try await services.cluster.send(
            request, to: "/millrace.v1." + method, timeout: Self.patience, for: caller)
    }
}

extension Failure {
    /// The code and the text that a client of Kafka's protocol gets.
    var kafkaAnswer: (ErrorCode?, String?) { (kafkaCode, message) }
}
