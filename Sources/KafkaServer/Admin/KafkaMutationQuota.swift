import Access
import Essentials
import KafkaWire
import NodeCore

/// Applies `controller_mutation_rate` to one request that creates or deletes partitions (KIP-599).
///
/// Newer versions get an error for each topic beyond the quota. Older clients would not retry it, so their requests
/// are delayed instead.
struct KafkaMutationQuota {
    private let quotaManager: ClientQuotaManager
    private let caller: Caller
    private let rejectsOverQuota: Bool

    init(_ api: (some KafkaAPI).Type, _ context: KafkaContext, quotaManager: ClientQuotaManager) {
        self.quotaManager = quotaManager
        caller = context.caller
        rejectsOverQuota = context.version >= Self.firstRejectingVersion(ofAPI: api.key)
    }

    /// Whether the request waits for the quota before it starts.
    static func delays(_ header: KafkaRequestHeader) -> Bool {
        header.version < firstRejectingVersion(ofAPI: header.apiKey)
    }

    private static func firstRejectingVersion(ofAPI key: Int16) -> Int16 {
        switch key {
        case Kafka.CreateTopics.key: 6
        case Kafka.DeleteTopics.key: 5
        case Kafka.CreatePartitions.key: 3
        default: .min
        }
    }

    /// - Throws: `THROTTLING_QUOTA_EXCEEDED` if the next topic must not be changed yet.
    func check() throws(Failure) {
        if rejectsOverQuota { try quotaManager.checkMutationQuota(of: caller) }
    }

    var throttleMilliseconds: Int32 {
        Int32(clamping: quotaManager.throttle(.mutations, of: caller)?.wait.milliseconds ?? 0)
    }
}
