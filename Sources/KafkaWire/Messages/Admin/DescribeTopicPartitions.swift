// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Describes topics, with pagination.
    package enum DescribeTopicPartitions: KafkaAPI {
        package static let key: Int16 = 75
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var topics: [Topic]
            package var responsePartitionLimit: Int32
            package var cursor: Cursor?

            package init(
                topics: [Topic] = [],
                responsePartitionLimit: Int32 = 2000,
                cursor: Cursor? = nil
            ) {
                self.topics = topics
                self.responsePartitionLimit = responsePartitionLimit
                self.cursor = cursor
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                topics = try reader.structures()
                responsePartitionLimit = try reader.integer()
                cursor = try reader.nullableStructure()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(topics)
                writer.integer(responsePartitionLimit)
                writer.nullableStructure(cursor)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String

                package init(
                    name: String = ""
                ) {
                    self.name = name
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.taggedFields(0)
                }
            }

            package struct Cursor: KafkaStruct {
                package var name: String
                package var partition: Int32

                package init(
                    name: String = "",
                    partition: Int32 = 0
                ) {
                    self.name = name
                    self.partition = partition
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    partition = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(partition)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var topics: [Topic]
            package var nextCursor: Cursor?

            package init(
                throttleMilliseconds: Int32 = 0,
                topics: [Topic] = [],
                nextCursor: Cursor? = nil
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.topics = topics
                self.nextCursor = nextCursor
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                topics = try reader.structures()
                nextCursor = try reader.nullableStructure()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(topics)
                writer.nullableStructure(nextCursor)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var error: ErrorCode?
                package var name: String?
                package var topicID: UniqueID
                package var isInternal: Bool
                package var partitions: [Partition]
                package var topicAuthorizedOperations: Int32

                package init(
                    error: ErrorCode? = nil,
                    name: String? = nil,
                    topicID: UniqueID = .zero,
                    isInternal: Bool = false,
                    partitions: [Partition] = [],
                    topicAuthorizedOperations: Int32 = .min
                ) {
                    self.error = error
                    self.name = name
                    self.topicID = topicID
                    self.isInternal = isInternal
                    self.partitions = partitions
                    self.topicAuthorizedOperations = topicAuthorizedOperations
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    name = try reader.nullableString()
                    topicID = try reader.id()
                    isInternal = try reader.bool()
                    partitions = try reader.structures()
                    topicAuthorizedOperations = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.nullableString(name)
                    writer.id(topicID)
                    writer.bool(isInternal)
                    writer.structures(partitions)
                    writer.integer(topicAuthorizedOperations)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var error: ErrorCode?
                    package var partition: Int32
                    package var leaderID: Int32
                    package var leaderEpoch: Int32
                    package var replicas: [Int32]
                    package var inSyncReplicas: [Int32]
                    package var eligibleLeaders: [Int32]?
                    package var lastKnownEligibleLeaders: [Int32]?
                    package var offlineReplicas: [Int32]

                    package init(
                        error: ErrorCode? = nil,
                        partition: Int32 = 0,
                        leaderID: Int32 = 0,
                        leaderEpoch: Int32 = -1,
                        replicas: [Int32] = [],
                        inSyncReplicas: [Int32] = [],
                        eligibleLeaders: [Int32]? = nil,
                        lastKnownEligibleLeaders: [Int32]? = nil,
                        offlineReplicas: [Int32] = []
                    ) {
                        self.error = error
                        self.partition = partition
                        self.leaderID = leaderID
                        self.leaderEpoch = leaderEpoch
                        self.replicas = replicas
                        self.inSyncReplicas = inSyncReplicas
                        self.eligibleLeaders = eligibleLeaders
                        self.lastKnownEligibleLeaders = lastKnownEligibleLeaders
                        self.offlineReplicas = offlineReplicas
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        error = try reader.error()
                        partition = try reader.integer()
                        leaderID = try reader.integer()
                        leaderEpoch = try reader.integer()
                        replicas = try reader.integers()
                        inSyncReplicas = try reader.integers()
                        eligibleLeaders = try reader.nullableIntegers()
                        lastKnownEligibleLeaders = try reader.nullableIntegers()
                        offlineReplicas = try reader.integers()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.error(error)
                        writer.integer(partition)
                        writer.integer(leaderID)
                        writer.integer(leaderEpoch)
                        writer.integers(replicas)
                        writer.integers(inSyncReplicas)
                        writer.nullableIntegers(eligibleLeaders)
                        writer.nullableIntegers(lastKnownEligibleLeaders)
                        writer.integers(offlineReplicas)
                        writer.taggedFields(0)
                    }
                }
            }

            package struct Cursor: KafkaStruct {
                package var name: String
                package var partition: Int32

                package init(
                    name: String = "",
                    partition: Int32 = 0
                ) {
                    self.name = name
                    self.partition = partition
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    partition = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(partition)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
