// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Joins, maintains or leaves a consumer group with the KIP-848 protocol.
    package enum ConsumerGroupHeartbeat: KafkaAPI {
        package static let key: Int16 = 68
        package static let versions: ClosedRange<Int16> = 0...1
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var groupID: String
            package var memberID: String
            /// 0 to join, -1 to leave, and -2 for a static member to leave temporarily.
            package var memberEpoch: Int32
            /// In this and the following fields, null means unchanged.
            package var instanceID: String?
            package var rackID: String?
            package var rebalanceTimeoutMilliseconds: Int32
            package var subscribedTopicNames: [String]?
            package var subscribedTopicRegex: String?
            package var serverAssignor: String?
            package var topics: [Topic]?

            package init(
                groupID: String = "",
                memberID: String = "",
                memberEpoch: Int32 = 0,
                instanceID: String? = nil,
                rackID: String? = nil,
                rebalanceTimeoutMilliseconds: Int32 = -1,
                subscribedTopicNames: [String]? = nil,
                subscribedTopicRegex: String? = nil,
                serverAssignor: String? = nil,
                topics: [Topic]? = nil
            ) {
                self.groupID = groupID
                self.memberID = memberID
                self.memberEpoch = memberEpoch
                self.instanceID = instanceID
                self.rackID = rackID
                self.rebalanceTimeoutMilliseconds = rebalanceTimeoutMilliseconds
                self.subscribedTopicNames = subscribedTopicNames
                self.subscribedTopicRegex = subscribedTopicRegex
                self.serverAssignor = serverAssignor
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.string()
                memberID = try reader.string()
                memberEpoch = try reader.integer()
                instanceID = try reader.nullableString()
                rackID = try reader.nullableString()
                rebalanceTimeoutMilliseconds = try reader.integer()
                subscribedTopicNames = try reader.nullableStrings()
                if version >= 1 { subscribedTopicRegex = try reader.nullableString() }
                serverAssignor = try reader.nullableString()
                topics = try reader.nullableStructures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.string(groupID)
                writer.string(memberID)
                writer.integer(memberEpoch)
                writer.nullableString(instanceID)
                writer.nullableString(rackID)
                writer.integer(rebalanceTimeoutMilliseconds)
                writer.nullableStrings(subscribedTopicNames)
                if version >= 1 { writer.nullableString(subscribedTopicRegex) }
                writer.nullableString(serverAssignor)
                writer.nullableStructures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var topicID: UniqueID
                package var partitions: [Int32]

                package init(
                    topicID: UniqueID = .zero,
                    partitions: [Int32] = []
                ) {
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    topicID = try reader.id()
                    partitions = try reader.integers()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.id(topicID)
                    writer.integers(partitions)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var memberID: String?
            package var memberEpoch: Int32
            package var heartbeatIntervalMilliseconds: Int32
            /// Null if unchanged.
            package var assignment: Assignment?

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                memberID: String? = nil,
                memberEpoch: Int32 = 0,
                heartbeatIntervalMilliseconds: Int32 = 0,
                assignment: Assignment? = nil
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.memberID = memberID
                self.memberEpoch = memberEpoch
                self.heartbeatIntervalMilliseconds = heartbeatIntervalMilliseconds
                self.assignment = assignment
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                memberID = try reader.nullableString()
                memberEpoch = try reader.integer()
                heartbeatIntervalMilliseconds = try reader.integer()
                assignment = try reader.nullableStructure()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                writer.nullableString(memberID)
                writer.integer(memberEpoch)
                writer.integer(heartbeatIntervalMilliseconds)
                writer.nullableStructure(assignment)
                writer.taggedFields(0)
            }

            package struct Assignment: KafkaStruct {
                package var topics: [Topic]

                package init(
                    topics: [Topic] = []
                ) {
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    topics = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.structures(topics)
                    writer.taggedFields(0)
                }

                package struct Topic: KafkaStruct {
                    package var topicID: UniqueID
                    package var partitions: [Int32]

                    package init(
                        topicID: UniqueID = .zero,
                        partitions: [Int32] = []
                    ) {
                        self.topicID = topicID
                        self.partitions = partitions
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        topicID = try reader.id()
                        partitions = try reader.integers()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.id(topicID)
                        writer.integers(partitions)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
