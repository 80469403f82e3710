// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Adds partitions to a transaction.
    package enum AddPartitionsToTxn: KafkaAPI {
        package static let key: Int16 = 24
        package static let versions: ClosedRange<Int16> = 0...3
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var transactionalID: String
            package var producerID: Int64
            package var producerEpoch: Int16
            package var topics: [Topic]

            package init(
                transactionalID: String = "",
                producerID: Int64 = 0,
                producerEpoch: Int16 = 0,
                topics: [Topic] = []
            ) {
                self.transactionalID = transactionalID
                self.producerID = producerID
                self.producerEpoch = producerEpoch
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                transactionalID = try reader.string()
                producerID = try reader.integer()
                producerEpoch = try reader.integer()
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.string(transactionalID)
                writer.integer(producerID)
                writer.integer(producerEpoch)
                writer.structures(topics)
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
