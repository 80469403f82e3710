package import Essentials
package import Groups
import HashTreeCollections
package import Metadata
package import Replicas

/// A consumer group's position in one partition, from which `DescribeGroup` and the metrics compute lag.
package struct GroupPosition: Sendable {
    package struct Lag: Sendable, Equatable {
        package var logStartOffset: Offset
        package var highWatermark: Offset
        package var records: Int64
        /// The timestamp of the next record to be read, in milliseconds since 1970; `nil` if there is none.
        package var nextTimestamp: Int64?
        /// The age of that record; zero if there is none.
        package var time = Duration.zero
    }

    package let name: PartitionName
    /// `nil` if the group has never committed here, which counts as the log start offset.
    package var committed: CommittedOffset?
    package var member: String?

    /// The partitions that a group has committed an offset for or has assigned, sorted by name.
    package static func all(
        of group: GroupDescription, committed: [CommittedOffset], in image: MetadataImage
    ) -> [GroupPosition] {
        var all: [TopicPartition: GroupPosition] = [:]
        for offset in committed {
            let name = PartitionName(topic: offset.topicName, partition: offset.partition.partition)
            all[offset.partition] = GroupPosition(name: name, committed: offset)
        }
        for member in group.members {
            for partition in member.assigned {
                guard let topic = image.topics[partition.topic] else { continue }
                let name = PartitionName(topic: topic.name, partition: partition.partition)
                all[partition, default: GroupPosition(name: name)].member = member.id
            }
        }
        return all.values.sorted {
            ($0.name.topic, $0.name.partition) < ($1.name.topic, $1.name.partition)
        }
    }

    /// The most positions that are queried at once.
    package static let batchSize = 500

    /// The offset requests whose responses `lags` needs.
    package static func requests(for positions: some Sequence<GroupPosition>) -> [OffsetRequest] {
        positions.flatMap { position in
            [OffsetQuery.earliest, .latest, .record(at: position.committed?.offset ?? 0)].map {
                OffsetRequest(partition: position.name, query: $0)
            }
        }
    }

    /// The lag of each position, from the responses to `requests(for:)`; `nil` where a leader has no offset yet.
    ///
    /// - Parameter now: milliseconds since 1970.
    package static func lags(
        of positions: some Sequence<GroupPosition>,
        from responses: [Result<OffsetOutcome, Failure>],
        now: Int64
    ) -> [Result<Lag?, Failure>] {
        positions.enumerated().map { index, position in
            Result { () throws(Failure) in
                guard let start = try responses[index * 3].get().offset,
                    let end = try responses[index * 3 + 1].get().offset
                else { return nil }
                // Records that were deleted before the group read them are not lag.
                let next = max(position.committed?.offset ?? start, start)
                var lag = Lag(
                    logStartOffset: start, highWatermark: end, records: max(0, end - next))
                // The record lag is useful even if the next record cannot be read now.
                if lag.records > 0, let timestamp = try? responses[index * 3 + 2].get().timestamp,
                    timestamp >= 0
                {
                    lag.nextTimestamp = timestamp
                    lag.time = .milliseconds(max(0, now - timestamp))
                }
                return lag
            }
        }
    }
}
