// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the start offsets and the lag of share groups.
    package enum DescribeShareGroupOffsets: KafkaAPI {
        package static let key: Int16 = 90
        package static let versions: ClosedRange<Int16> = 0...1
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var groups: [Group]

            package init(
                groups: [Group] = []
            ) {
                self.groups = groups
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                groups = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(groups)
                writer.taggedFields(0)
            }

            package struct Group: KafkaStruct {
                package var groupID: String
                /// Null for all topics.
                package var topics: [Topic]?

                package init(
                    groupID: String = "",
                    topics: [Topic]? = nil
                ) {
                    self.groupID = groupID
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    groupID = try reader.string()
                    topics = try reader.nullableStructures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(groupID)
                    writer.nullableStructures(topics)
                    writer.taggedFields(0)
                }

                package struct Topic: KafkaStruct {
                    package var name: String
                    package var partitions: [Int32]

                    package init(
                        name: String = "",
                        partitions: [Int32] = []
                    ) {
                        self.name = name
                        self.partitions = partitions
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        name = try reader.topicName()
                        partitions = try reader.integers()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.topicName(name)
                        writer.integers(partitions)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var groups: [Group]

            package init(
                throttleMilliseconds: Int32 = 0,
                groups: [Group] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.groups = groups
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                groups = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(groups)
                writer.taggedFields(0)
            }

            package struct Group: KafkaStruct {
                package var groupID: String
                package var topics: [Topic]
                package var error: ErrorCode?
                package var errorMessage: String?

                package init(
                    groupID: String = "",
                    topics: [Topic] = [],
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil
                ) {
                    self.groupID = groupID
                    self.topics = topics
                    self.error = error
                    self.errorMessage = errorMessage
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    groupID = try reader.string()
                    topics = try reader.structures()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(groupID)
                    writer.structures(topics)
                    writer.error(error)
                    writer.errorMessage(errorMessage)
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
                        self.init()
                        name = try reader.topicName()
                        topicID = try reader.id()
                        partitions = try reader.structures()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.topicName(name)
                        writer.id(topicID)
                        writer.structures(partitions)
                        writer.taggedFields(0)
                    }

                    package struct Partition: KafkaStruct {
                        package var partition: Int32
                        package var startOffset: Int64
                        package var leaderEpoch: Int32
                        package var lag: Int64
                        package var error: ErrorCode?
                        package var errorMessage: String?

                        package init(
                            partition: Int32 = 0,
                            startOffset: Int64 = 0,
                            leaderEpoch: Int32 = 0,
                            lag: Int64 = -1,
                            error: ErrorCode? = nil,
                            errorMessage: String? = nil
                        ) {
                            self.partition = partition
                            self.startOffset = startOffset
                            self.leaderEpoch = leaderEpoch
                            self.lag = lag
                            self.error = error
                            self.errorMessage = errorMessage
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            let version = reader.version
                            self.init()
                            partition = try reader.integer()
                            startOffset = try reader.integer()
                            leaderEpoch = try reader.integer()
                            if version >= 1 { lag = try reader.integer() }
                            error = try reader.error()
                            errorMessage = try reader.nullableString()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            let version = writer.version
                            writer.integer(partition)
                            writer.integer(startOffset)
                            writer.integer(leaderEpoch)
                            if version >= 1 { writer.integer(lag) }
                            writer.error(error)
                            writer.errorMessage(errorMessage)
                            writer.taggedFields(0)
                        }
                    }
                }
            }
        }
    }
}
