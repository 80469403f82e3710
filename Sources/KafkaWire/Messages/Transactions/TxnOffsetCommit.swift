// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Commits offsets of a group as part of a transaction.
    package enum TxnOffsetCommit: KafkaAPI {
        package static let key: Int16 = 28
        package static let versions: ClosedRange<Int16> = 0...5
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var transactionalID: String
            package var groupID: String
            package var producerID: Int64
            package var producerEpoch: Int16
            package var generationID: Int32
            package var memberID: String
            package var groupInstanceID: String?
            package var topics: [Topic]

            package init(
                transactionalID: String = "",
                groupID: String = "",
                producerID: Int64 = 0,
                producerEpoch: Int16 = 0,
                generationID: Int32 = -1,
                memberID: String = "",
                groupInstanceID: String? = nil,
                topics: [Topic] = []
            ) {
                self.transactionalID = transactionalID
                self.groupID = groupID
                self.producerID = producerID
                self.producerEpoch = producerEpoch
                self.generationID = generationID
                self.memberID = memberID
                self.groupInstanceID = groupInstanceID
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                transactionalID = try reader.string()
                groupID = try reader.string()
                producerID = try reader.integer()
                producerEpoch = try reader.integer()
                if version >= 3 { generationID = try reader.integer() }
                if version >= 3 { memberID = try reader.string() }
                if version >= 3 { groupInstanceID = try reader.nullableString() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.string(transactionalID)
                writer.string(groupID)
                writer.integer(producerID)
                writer.integer(producerEpoch)
                if version >= 3 { writer.integer(generationID) }
                if version >= 3 { writer.string(memberID) }
                if version >= 3 { writer.nullableString(groupInstanceID) }
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.topicName()
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.topicName(name)
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var offset: Int64
                    package var leaderEpoch: Int32
                    package var metadata: String?

                    package init(
                        partition: Int32 = 0,
                        offset: Int64 = 0,
                        leaderEpoch: Int32 = -1,
                        metadata: String? = nil
                    ) {
                        self.partition = partition
                        self.offset = offset
                        self.leaderEpoch = leaderEpoch
                        self.metadata = metadata
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        offset = try reader.integer()
                        if version >= 2 { leaderEpoch = try reader.integer() }
                        metadata = try reader.nullableString()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        writer.integer(offset)
                        if version >= 2 { writer.integer(leaderEpoch) }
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
                self.init()
                throttleMilliseconds = try reader.integer()
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.topicName()
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.topicName(name)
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
