// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Maintains a share group membership and returns the assignment (KIP-932).
    package enum ShareGroupHeartbeat: KafkaAPI {
        package static let key: Int16 = 76
        package static let versions: ClosedRange<Int16> = 1...1
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var groupID: String
            package var memberID: String
            /// 0 to join, -1 to leave.
            package var memberEpoch: Int32
            package var rackID: String?
            /// Null if unchanged.
            package var subscribedTopicNames: [String]?

            package init(
                groupID: String = "",
                memberID: String = "",
                memberEpoch: Int32 = 0,
                rackID: String? = nil,
                subscribedTopicNames: [String]? = nil
            ) {
                self.groupID = groupID
                self.memberID = memberID
                self.memberEpoch = memberEpoch
                self.rackID = rackID
                self.subscribedTopicNames = subscribedTopicNames
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                groupID = try reader.string()
                memberID = try reader.string()
                memberEpoch = try reader.integer()
                rackID = try reader.nullableString()
                subscribedTopicNames = try reader.nullableStrings()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.string(groupID)
                writer.string(memberID)
                writer.integer(memberEpoch)
                writer.nullableString(rackID)
                writer.nullableStrings(subscribedTopicNames)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var memberID: String?
            package var memberEpoch: Int32
            package var heartbeatIntervalMilliseconds: Int32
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
