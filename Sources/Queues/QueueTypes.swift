package import Coordination
package import Essentials
package import Records

/// How a share group hands out records.
package struct QueueSettings: Equatable, Sendable {
    /// Where it begins in a partition that is new to it; `nil` leaves that to the first worker.
    package var startsAtEnd: Bool?
    /// For how long a record is a worker's.
    package var lockDuration = Duration.seconds(30)
    package var maxDeliveries: Int32 = 5
    /// Gets a copy of each record that is given up; empty for none.
    package var deadLetterTopic = ""
    /// Of the records with the same key in a partition, one at a time is handed out, in their order.
    package var isOrderedByKey = false
    /// How long a released record waits after its first delivery; twice as long after each further one.
    package var backoff = Duration.zero

    /// The longest lock, and the longest back-off.
    static let longest = Duration.seconds(3_600)

    package init() {}

    /// - Throws: `INVALID_CONFIG`.
    func validate() throws(Failure) {
        guard (.milliseconds(100)...Self.longest).contains(lockDuration) else {
            throw Failure(.invalidConfig, "a lock lasts from 100 ms to an hour")
        }
        guard maxDeliveries >= 1 else {
            throw Failure(.invalidConfig, "a record is delivered at least once")
        }
        guard (.zero...Self.longest).contains(backoff) else {
            throw Failure(.invalidConfig, "a back-off lasts from 0 ms to an hour")
        }
    }

    func backoff(after deliveries: Int32) -> Duration {
        Backoff(initial: backoff, limit: Self.longest).pause(after: Int(deliveries))
    }
}

/// What the cluster and the broker allow the backlogs of share groups.
struct QueueLimits: Sendable {
    /// Every broker can read pages.
    var usesPages = false
    /// The broker tracks fewer unfinished records than its limit.
    var hasRoom = true
    /// How much of the limit on share groups the group's owner uses; 1 is all of it (X5).
    var fill = 0.0

    var isOverQuota: Bool { fill >= 1 }

    /// Whether a backlog may grow beyond `QueuePartition.guaranteedBacklog`.
    var mayGrow: Bool { usesPages && hasRoom }
}

/// A worker asks for records.
package struct Acquisition: Sendable {
    package var worker: String
    package var partitions: [TopicPartition]
    package var maxRecords = 1
    package var maxWait = Duration.zero
    /// Counts where the group's settings say nothing.
    package var startsAtEnd = false

    /// The most records, and bytes, of one answer; its first record may be larger.
    static let limits = (records: 1_000, bytes: 1 << 20)

    package init(worker: String, partitions: [TopicPartition]) {
        self.worker = worker
        self.partitions = partitions
    }
}

/// What a worker gets.
package struct Acquired: Sendable {
    package struct Delivery: Sendable {
        package var partition: TopicPartition
        package var record: Record
        /// 1 the first time.
        package var count: Int32
    }

    package var deliveries: [Delivery] = []
    package var lockDuration: Duration
}

/// What a worker says of records that it holds.
package enum Verdict: Equatable, Sendable {
    case accept
    /// `after`: in place of the group's back-off.
    case release(after: Duration? = nil, reason: String = "")
    case reject(reason: String)
    case renew
}

/// Something that has to be read from a partition.
package struct QueueRead: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// Where the partition begins and ends.
        case bounds
        /// Records that the group has not seen yet; it waits for them.
        case ahead
        /// Records that are unfinished, and not in memory.
        case again
    }

    package enum Outcome: Sendable {
        /// All records that there are from the offset that was asked for up to `end`, exclusive.
        case records([Record], end: Offset)
        /// Also where the offset that was asked for lies outside of them.
        case bounds(start: Offset, end: Offset)
        /// Its time is up.
        case nothing
        case failed(reason: String)
    }

    package var group: String
    package var partition: TopicPartition
    package var kind: Kind
    package var offset: Offset
    /// About so many bytes of records are wanted.
    package var maxBytes: Int
}

/// A record that is given up, on its way to the group's dead-letter topic.
package struct DeadLetter: Sendable {
    package var group: String
    package var partition: TopicPartition
    package var record: Record
    package var deliveries: Int32
    package var reason: String
    package var topic: String
}

/// What steps have asked for.
package struct QueueOutput: Sendable {
    /// To be given when all that has changed so far is committed.
    package var answers: [(call: CallNumber, result: Result<Acquired, Failure>)] = []
    /// To be written then, too; the coordinator is told how that went by `buried`.
    package var deadLetters: [DeadLetter] = []
    /// To be begun at once; the coordinator is told the outcome of each by `take`.
    package var reads: [QueueRead] = []
}
