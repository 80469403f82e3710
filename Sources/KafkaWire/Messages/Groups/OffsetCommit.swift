// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Commits a consumer group's offsets.
    package enum OffsetCommit: KafkaAPI {
        package static let key: Int16 = 8
        package static let versions: ClosedRange<Int16> = 0...10
        package static let firstFlexibleVersion: Int16 = 8

        package struct Request: KafkaStruct {
            package var groupID: String
            /// The member epoch, or the generation of a classic group.
            package var memberEpoch: Int32
            package var memberID: String
            package var groupInstanceID: String?
            package var retentionTimeMilliseconds: Int64
            package var topics: [Topic]

            package init(
                groupID: String = "",
                memberEpoch: Int32 = -1,
                memberID: String = "",
                groupInstanceID: String? = nil,
                retentionTimeMilliseconds: Int64 = -1,
                topics: [Topic] = []
            ) {
                self.groupID = groupID
                self.memberEpoch = memberEpoch
                self.memberID = memberID
                self.groupInstanceID = groupInstanceID
                self.retentionTimeMilliseconds = retentionTimeMilliseconds
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.string()
                if version >= 1 { memberEpoch = try reader.integer() }
                if version >= 1 { memberID = try reader.string() }
                if version >= 7 { groupInstanceID = try reader.nullableString() }
                if version >= 2 && version <= 4 { retentionTimeMilliseconds = try reader.integer() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.string(groupID)
                if version >= 1 { writer.integer(memberEpoch) }
                if version >= 1 { writer.string(memberID) }
                if version >= 7 { writer.nullableString(groupInstanceID) }
                if version >= 2 && version <= 4 { writer.integer(retentionTimeMilliseconds) }
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var topicID: UniqueID
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    topicID: UniqueID = .zero,
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    if version <= 9 { name = try reader.topicName() }
                    if version >= 10 { topicID = try reader.id() }
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    if version <= 9 { writer.topicName(name) }
                    if version >= 10 { writer.id(topicID) }
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var offset: Int64
                    package var leaderEpoch: Int32
                    package var commitTimestamp: Int64
                    package var metadata: String?

                    package init(
                        partition: Int32 = 0,
                        offset: Int64 = 0,
                        leaderEpoch: Int32 = -1,
                        commitTimestamp: Int64 = -1,
                        metadata: String? = nil
                    ) {
                        self.partition = partition
                        self.offset = offset
                        self.leaderEpoch = leaderEpoch
                        self.commitTimestamp = commitTimestamp
                        self.metadata = metadata
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        offset = try reader.integer()
                        if version >= 6 { leaderEpoch = try reader.integer() }
                        if version == 1 { commitTimestamp = try reader.integer() }
                        metadata = try reader.nullableString()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        writer.integer(offset)
                        if version >= 6 { writer.integer(leaderEpoch) }
                        if version == 1 { writer.integer(commitTimestamp) }
                        writer.nullableString(metadata)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var topics: [Topic]

            package init(
                throttleMilliseconds: Int32 = 0,
                topics: [Topic] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 3 { throttleMilliseconds = try reader.integer() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 3 { writer.integer(throttleMilliseconds) }
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var topicID: UniqueID
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    topicID: UniqueID = .zero,
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    if version <= 9 { name = try reader.topicName() }
                    if version >= 10 { topicID = try reader.id() }
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    if version <= 9 { writer.topicName(name) }
                    if version >= 10 { writer.id(topicID) }
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var error: ErrorCode?

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil
                    ) {
                        self.partition = partition
                        self.error = error
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.error(error)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
