// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Advances the log start offset of partitions, which deletes older records.
    package enum DeleteRecords: KafkaAPI {
        package static let key: Int16 = 21
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var topics: [Topic]
            package var timeoutMilliseconds: Int32

            package init(
                topics: [Topic] = [],
                timeoutMilliseconds: Int32 = 0
            ) {
                self.topics = topics
                self.timeoutMilliseconds = timeoutMilliseconds
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                topics = try reader.structures()
                timeoutMilliseconds = try reader.integer()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(topics)
                writer.integer(timeoutMilliseconds)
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

                    package init(
                        partition: Int32 = 0,
                        offset: Int64 = 0
                    ) {
                        self.partition = partition
                        self.offset = offset
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        offset = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.integer(offset)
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
                    package var lowWatermark: Int64
                    package var error: ErrorCode?

                    package init(
                        partition: Int32 = 0,
                        lowWatermark: Int64 = 0,
                        error: ErrorCode? = nil
                    ) {
                        self.partition = partition
                        self.lowWatermark = lowWatermark
                        self.error = error
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        lowWatermark = try reader.integer()
                        error = try reader.error()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.integer(lowWatermark)
                        writer.error(error)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
