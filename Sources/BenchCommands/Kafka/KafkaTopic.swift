import CommandSupport
import Essentials
import Millrace

/// A topic whose leaders all serve requests.
struct KafkaTopic: BenchTopic {
    /// A broker, and the partitions that it leads.
    struct Leader: Sendable {
        var address: BrokerAddress
        var partitions: [Int32]
    }

    var name: String
    var partitionCount: Int
    var replicaCount: Int
    var leaders: [Leader]
}

/// An error code in a response.
struct KafkaFailure: Error, CustomStringConvertible {
    var action: String
    var code: ErrorCode
    var message: String?

    var description: String {
        let advice =
            switch code {
            case .unknownTopicOrPartition: "check that the topic exists"
            case .messageTooLarge, .recordListTooLarge:
                "lower --size or --batch-bytes, or raise the topic's max.message.bytes"
            case .invalidReplicationFactor: "change --replication-factor"
            case .invalidPartitions: "change --partitions"
            case .invalidRecord: "use a topic that accepts records without a key"
            case .topicAuthorizationFailed, .clusterAuthorizationFailed: "check the cluster's ACLs"
            default:
                code.isRetriable
                    ? "run the benchmark again when the cluster is stable" : "see the broker's log"
            }
        let detail = message.flatMap { $0.isEmpty ? nil : " (\($0.prefix(500)))" } ?? ""
        return "can't \(action): \(code.name)\(detail); \(advice)"
    }
}
