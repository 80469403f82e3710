// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Ends transactions in partitions; admin clients use it to abort a hanging one (KIP-664).
    package enum WriteTxnMarkers: KafkaAPI {
        package static let key: Int16 = 27
        package static let versions: ClosedRange<Int16> = 0...1
        package static let firstFlexibleVersion: Int16 = 1

        package struct Request: KafkaStruct {
            package var markers: [Marker]

            package init(
                markers: [Marker] = []
            ) {
                self.markers = markers
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                markers = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(markers)
                writer.taggedFields(0)
            }

            package struct Marker: KafkaStruct {
                package var producerID: Int64
                package var producerEpoch: Int16
                package var committed: Bool
                package var topics: [Topic]
                package var coordinatorEpoch: Int32

                package init(
                    producerID: Int64 = 0,
                    producerEpoch: Int16 = 0,
                    committed: Bool = false,
                    topics: [Topic] = [],
                    coordinatorEpoch: Int32 = 0
                ) {
                    self.producerID = producerID
                    self.producerEpoch = producerEpoch
                    self.committed = committed
                    self.topics = topics
                    self.coordinatorEpoch = coordinatorEpoch
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    producerID = try reader.integer()
                    producerEpoch = try reader.integer()
                    committed = try reader.bool()
                    topics = try reader.structures()
                    coordinatorEpoch = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.integer(producerID)
                    writer.integer(producerEpoch)
                    writer.bool(committed)
                    writer.structures(topics)
                    writer.integer(coordinatorEpoch)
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
            package var markers: [Marker]

            package init(
                markers: [Marker] = []
            ) {
                self.markers = markers
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                markers = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(markers)
                writer.taggedFields(0)
            }

            package struct Marker: KafkaStruct {
                package var producerID: Int64
                package var topics: [Topic]

                package init(
                    producerID: Int64 = 0,
                    topics: [Topic] = []
                ) {
                    self.producerID = producerID
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    producerID = try reader.integer()
                    topics = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.integer(producerID)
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
}
