// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the producer state of partitions.
    package enum DescribeProducers: KafkaAPI {
        package static let key: Int16 = 61
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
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
                    package var errorMessage: String?
                    package var activeProducers: [Producer]

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        errorMessage: String? = nil,
                        activeProducers: [Producer] = []
                    ) {
                        self.partition = partition
                        self.error = error
                        self.errorMessage = errorMessage
                        self.activeProducers = activeProducers
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        errorMessage = try reader.nullableString()
                        activeProducers = try reader.structures()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.error(error)
                        writer.errorMessage(errorMessage)
                        writer.structures(activeProducers)
                        writer.taggedFields(0)
                    }

                    package struct Producer: KafkaStruct {
                        package var producerID: Int64
                        package var producerEpoch: Int32
                        package var lastSequence: Int32
                        package var lastTimestamp: Int64
                        package var coordinatorEpoch: Int32
                        package var currentTransactionStartOffset: Int64

                        package init(
                            producerID: Int64 = 0,
                            producerEpoch: Int32 = 0,
                            lastSequence: Int32 = -1,
                            lastTimestamp: Int64 = -1,
                            coordinatorEpoch: Int32 = 0,
                            currentTransactionStartOffset: Int64 = -1
                        ) {
                            self.producerID = producerID
                            self.producerEpoch = producerEpoch
                            self.lastSequence = lastSequence
                            self.lastTimestamp = lastTimestamp
                            self.coordinatorEpoch = coordinatorEpoch
                            self.currentTransactionStartOffset = currentTransactionStartOffset
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            producerID = try reader.integer()
                            producerEpoch = try reader.integer()
                            lastSequence = try reader.integer()
                            lastTimestamp = try reader.integer()
                            coordinatorEpoch = try reader.integer()
                            currentTransactionStartOffset = try reader.integer()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(producerID)
                            writer.integer(producerEpoch)
                            writer.integer(lastSequence)
                            writer.integer(lastTimestamp)
                            writer.integer(coordinatorEpoch)
                            writer.integer(currentTransactionStartOffset)
                            writer.taggedFields(0)
                        }
                    }
                }
            }
        }
    }
}
