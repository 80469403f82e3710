// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the end offset of a leader epoch, for truncation detection.
    package enum OffsetForLeaderEpoch: KafkaAPI {
        package static let key: Int16 = 23
        package static let versions: ClosedRange<Int16> = 0...4
        package static let firstFlexibleVersion: Int16 = 4

        package struct Request: KafkaStruct {
            package var replicaID: Int32
            package var topics: [Topic]

            package init(
                replicaID: Int32 = -2,
                topics: [Topic] = []
            ) {
                self.replicaID = replicaID
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 3 { replicaID = try reader.integer() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 3 { writer.integer(replicaID) }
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
                    package var currentLeaderEpoch: Int32
                    package var leaderEpoch: Int32

                    package init(
                        partition: Int32 = 0,
                        currentLeaderEpoch: Int32 = -1,
                        leaderEpoch: Int32 = 0
                    ) {
                        self.partition = partition
                        self.currentLeaderEpoch = currentLeaderEpoch
                        self.leaderEpoch = leaderEpoch
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        if version >= 2 { currentLeaderEpoch = try reader.integer() }
                        leaderEpoch = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        if version >= 2 { writer.integer(currentLeaderEpoch) }
                        writer.integer(leaderEpoch)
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
                if version >= 2 { throttleMilliseconds = try reader.integer() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 2 { writer.integer(throttleMilliseconds) }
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
                    package var error: ErrorCode?
                    package var partition: Int32
                    package var leaderEpoch: Int32
                    package var endOffset: Int64

                    package init(
                        error: ErrorCode? = nil,
                        partition: Int32 = 0,
                        leaderEpoch: Int32 = -1,
                        endOffset: Int64 = -1
                    ) {
                        self.error = error
                        self.partition = partition
                        self.leaderEpoch = leaderEpoch
                        self.endOffset = endOffset
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        error = try reader.error()
                        partition = try reader.integer()
                        if version >= 1 { leaderEpoch = try reader.integer() }
                        endOffset = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.error(error)
                        writer.integer(partition)
                        if version >= 1 { writer.integer(leaderEpoch) }
                        writer.integer(endOffset)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
