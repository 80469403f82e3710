// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Looks up offsets by timestamp, and the start and end offsets of partitions.
    package enum ListOffsets: KafkaAPI {
        package static let key: Int16 = 2
        package static let versions: ClosedRange<Int16> = 0...10
        package static let firstFlexibleVersion: Int16 = 6

        package struct Request: KafkaStruct {
            package var replicaID: Int32
            package var isolationLevel: Int8
            package var topics: [Topic]
            package var timeoutMilliseconds: Int32

            package init(
                replicaID: Int32 = 0,
                isolationLevel: Int8 = 0,
                topics: [Topic] = [],
                timeoutMilliseconds: Int32 = 0
            ) {
                self.replicaID = replicaID
                self.isolationLevel = isolationLevel
                self.topics = topics
                self.timeoutMilliseconds = timeoutMilliseconds
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                replicaID = try reader.integer()
                if version >= 2 { isolationLevel = try reader.integer() }
                topics = try reader.structures()
                if version >= 10 { timeoutMilliseconds = try reader.integer() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(replicaID)
                if version >= 2 { writer.integer(isolationLevel) }
                writer.structures(topics)
                if version >= 10 { writer.integer(timeoutMilliseconds) }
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
                    /// Milliseconds since the Unix epoch, or -1 for latest, -2 for earliest, -3 for the largest timestamp.
                    package var timestamp: Int64
                    package var maxOffsetCount: Int32

                    package init(
                        partition: Int32 = 0,
                        currentLeaderEpoch: Int32 = -1,
                        timestamp: Int64 = 0,
                        maxOffsetCount: Int32 = 1
                    ) {
                        self.partition = partition
                        self.currentLeaderEpoch = currentLeaderEpoch
                        self.timestamp = timestamp
                        self.maxOffsetCount = maxOffsetCount
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        if version >= 4 { currentLeaderEpoch = try reader.integer() }
                        timestamp = try reader.integer()
                        if version <= 0 { maxOffsetCount = try reader.integer() }
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        if version >= 4 { writer.integer(currentLeaderEpoch) }
                        writer.integer(timestamp)
                        if version <= 0 { writer.integer(maxOffsetCount) }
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
                    package var partition: Int32
                    package var error: ErrorCode?
                    /// In descending order.
                    package var offsets: [Int64]
                    package var timestamp: Int64
                    package var offset: Int64
                    package var leaderEpoch: Int32

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        offsets: [Int64] = [],
                        timestamp: Int64 = -1,
                        offset: Int64 = -1,
                        leaderEpoch: Int32 = -1
                    ) {
                        self.partition = partition
                        self.error = error
                        self.offsets = offsets
                        self.timestamp = timestamp
                        self.offset = offset
                        self.leaderEpoch = leaderEpoch
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        if version <= 0 { offsets = try reader.integers() }
                        if version >= 1 { timestamp = try reader.integer() }
                        if version >= 1 { offset = try reader.integer() }
                        if version >= 4 { leaderEpoch = try reader.integer() }
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        writer.error(error)
                        if version <= 0 { writer.integers(offsets) }
                        if version >= 1 { writer.integer(timestamp) }
                        if version >= 1 { writer.integer(offset) }
                        if version >= 4 { writer.integer(leaderEpoch) }
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
