package import Coordination
package import Essentials
package import Records

/// The configuration of a share group.
package struct ShareGroupSettings: Equatable, Sendable {
    /// Where the group starts in a new partition; `nil` lets the first consumer decide.
    package var startsAtEnd: Bool?
    /// The duration of an acquisition lock.
    package var lockDuration = Duration.seconds(30)
    package var maxDeliveries: Int32 = 5
    /// Receives a copy of each discarded record; empty for none.
    package var deadLetterTopic = ""
    /// Whether records with the same key in a partition are delivered one at a time, in offset order.
    package var isOrderedByKey = false
    /// The redelivery delay after the first delivery, doubled after each further one.
    package var backoff = Duration.zero

    /// The maximum lock duration and backoff.
    static let maxDuration = Duration.seconds(3_600)

    package init() {}

    /// - Throws: `INVALID_CONFIG`.
    package func validate() throws(Failure) {
        guard (.milliseconds(100)...Self.maxDuration).contains(lockDuration) else {
            throw Failure(.invalidConfig, "the lock duration must be between 100 ms and 1 hour")
        }
        guard maxDeliveries >= 1 else {
            throw Failure(.invalidConfig, "the delivery limit must be at least 1")
        }
        guard (.zero...Self.maxDuration).contains(backoff) else {
            throw Failure(.invalidConfig, "the backoff must be between 0 ms and 1 hour")
        }
    }

    func backoff(after deliveries: Int32) -> Duration {
        Backoff(initial: backoff, limit: Self.maxDuration).delay(after: Int(deliveries))
    }
}

/// The cluster's and the broker's limits on share group backlogs.
struct ShareGroupLimits: Sendable {
    /// Every broker can read pages.
    var usesPages = false
    /// The broker is below its limit on unfinished records.
    var hasCapacity = true
    /// The fraction of the share group quota that the group's owner uses (X5).
    var utilization = 0.0

    var isOverQuota: Bool { utilization >= 1 }

    /// Whether a backlog may grow beyond `SharePartition.guaranteedBacklog`.
    var mayGrow: Bool { usesPages && hasCapacity }
}

/// A consumer's request for records.
package struct AcquireRequest: Sendable {
    package var consumer: String
    package var partitions: [TopicPartition]
    package var maxRecords = 1
    package var maxWait = Duration.zero
    /// Applies only if the group's settings do not specify a start position.
    package var startsAtEnd = false

    /// The maximum records and bytes per response; the first record may exceed the byte limit.
    static let limits = (records: 1_000, bytes: 1 << 20)

    package init(consumer: String, partitions: [TopicPartition]) {
        self.consumer = consumer
        self.partitions = partitions
    }
}

/// The records acquired by a request.
package struct AcquireResponse: Sendable {
    package struct Delivery: Sendable {
        package var partition: TopicPartition
        package var record: Record
        /// The delivery count, starting at 1.
        package var count: Int32
    }

    package var deliveries: [Delivery] = []
    package var lockDuration: Duration
}

/// How a consumer acknowledges acquired records (KIP-932).
package enum AcknowledgeType: Equatable, Sendable {
    case accept
    /// `after` overrides the group's backoff.
    case release(after: Duration? = nil, reason: String = "")
    case reject(reason: String)
    case renew
}

/// A read that the driver must perform for a share group.
package struct ShareGroupRead: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// The partition's start and end offsets.
        case bounds
        /// Records that the group has not seen yet; the read waits for them.
        case ahead
        /// Unfinished records that are not cached.
        case refetch
    }

    package enum Outcome: Sendable {
        /// All records from the requested offset up to `end`, exclusive.
        case records([Record], end: Offset)
        /// Also returned if the requested offset is out of range.
        case bounds(start: Offset, end: Offset)
        /// The read timed out.
        case timedOut
        case failed(reason: String)
    }

    package var group: String
    package var partition: TopicPartition
    package var kind: Kind
    package var offset: Offset
    /// A soft limit on the size of the records.
    package var maxBytes: Int
}

/// A discarded record to be written to the group's dead-letter topic.
package struct DeadLetter: Sendable {
    package var group: String
    package var partition: TopicPartition
    package var record: Record
    package var deliveries: Int32
    package var reason: String
    package var topic: String
}

/// The effects of one or more steps.
package struct ShareGroupOutput: Sendable {
    /// To be sent once all changes so far are committed.
    package var responses: [(call: PendingRequestID, result: Result<AcquireResponse, Failure>)] = []
    /// To be written under the same condition; report each result with `completeDeadLetter`.
    package var deadLetters: [DeadLetter] = []
    /// To be started immediately; report each outcome with `completeRead`.
    package var reads: [ShareGroupRead] = []
}
