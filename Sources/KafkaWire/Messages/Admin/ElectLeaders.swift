// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Triggers preferred or unclean leader elections.
    package enum ElectLeaders: KafkaAPI {
        package static let key: Int16 = 43
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var electionType: Int8
            package var topics: [Topic]?
            package var timeoutMilliseconds: Int32

            package init(
                electionType: Int8 = 0,
                topics: [Topic]? = nil,
                timeoutMilliseconds: Int32 = 60000
            ) {
                self.electionType = electionType
                self.topics = topics
                self.timeoutMilliseconds = timeoutMilliseconds
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { electionType = try reader.integer() }
                topics = try reader.nullableStructures()
                timeoutMilliseconds = try reader.integer()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(electionType) }
                writer.nullableStructures(topics)
                writer.integer(timeoutMilliseconds)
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

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var topics: [Topic]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                topics: [Topic] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                if version >= 1 { error = try reader.error() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                if version >= 1 { writer.error(error) }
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
                    package var errorMessage: String?

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        errorMessage: String? = nil
                    ) {
                        self.partition = partition
                        self.error = error
                        self.errorMessage = errorMessage
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        errorMessage = try reader.nullableString()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.error(error)
                        writer.errorMessage(errorMessage)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
