// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Starts or cancels partition reassignments.
    package enum AlterPartitionReassignments: KafkaAPI {
        package static let key: Int16 = 45
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var timeoutMilliseconds: Int32
            package var topics: [Topic]

            package init(
                timeoutMilliseconds: Int32 = 60000,
                topics: [Topic] = []
            ) {
                self.timeoutMilliseconds = timeoutMilliseconds
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                timeoutMilliseconds = try reader.integer()
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(timeoutMilliseconds)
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
                    package var replicas: [Int32]?

                    package init(
                        partition: Int32 = 0,
                        replicas: [Int32]? = nil
                    ) {
                        self.partition = partition
                        self.replicas = replicas
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        replicas = try reader.nullableIntegers()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.nullableIntegers(replicas)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var topics: [Topic]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                topics: [Topic] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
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
