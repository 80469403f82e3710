// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Adds partitions to a transaction.
    package enum AddPartitionsToTxn: KafkaAPI {
        package static let key: Int16 = 24
        package static let versions: ClosedRange<Int16> = 0...5
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var transactionalID: String
            package var producerID: Int64
            package var producerEpoch: Int16
            package var topics: [Topic]
            /// The batched form, which requires the permissions of a broker (KIP-890).
            package var transactions: [Transaction]

            package init(
                transactionalID: String = "",
                producerID: Int64 = 0,
                producerEpoch: Int16 = 0,
                topics: [Topic] = [],
                transactions: [Transaction] = []
            ) {
                self.transactionalID = transactionalID
                self.producerID = producerID
                self.producerEpoch = producerEpoch
                self.topics = topics
                self.transactions = transactions
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version <= 3 { transactionalID = try reader.string() }
                if version <= 3 { producerID = try reader.integer() }
                if version <= 3 { producerEpoch = try reader.integer() }
                if version <= 3 { topics = try reader.structures() }
                if version >= 4 { transactions = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version <= 3 { writer.string(transactionalID) }
                if version <= 3 { writer.integer(producerID) }
                if version <= 3 { writer.integer(producerEpoch) }
                if version <= 3 { writer.structures(topics) }
                if version >= 4 { writer.structures(transactions) }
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

            package struct Transaction: KafkaStruct {
                package var transactionalID: String
                package var producerID: Int64
                package var producerEpoch: Int16
                package var verifyOnly: Bool
                package var topics: [Topic]

                package init(
                    transactionalID: String = "",
                    producerID: Int64 = 0,
                    producerEpoch: Int16 = 0,
                    verifyOnly: Bool = false,
                    topics: [Topic] = []
                ) {
                    self.transactionalID = transactionalID
                    self.producerID = producerID
                    self.producerEpoch = producerEpoch
                    self.verifyOnly = verifyOnly
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    transactionalID = try reader.string()
                    producerID = try reader.integer()
                    producerEpoch = try reader.integer()
                    verifyOnly = try reader.bool()
                    topics = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(transactionalID)
                    writer.integer(producerID)
                    writer.integer(producerEpoch)
                    writer.bool(verifyOnly)
                    writer.structures(topics)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var topics: [Topic]
            package var error: ErrorCode?
            package var transactions: [Transaction]

            package init(
                throttleMilliseconds: Int32 = 0,
                topics: [Topic] = [],
                error: ErrorCode? = nil,
                transactions: [Transaction] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.topics = topics
                self.error = error
                self.transactions = transactions
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                if version <= 3 { topics = try reader.structures() }
                if version >= 4 { error = try reader.error() }
                if version >= 4 { transactions = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                if version <= 3 { writer.structures(topics) }
                if version >= 4 { writer.error(error) }
                if version >= 4 { writer.structures(transactions) }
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

            package struct Transaction: KafkaStruct {
                package var transactionalID: String
                package var topics: [Topic]

                package init(
                    transactionalID: String = "",
                    topics: [Topic] = []
                ) {
                    self.transactionalID = transactionalID
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    transactionalID = try reader.string()
                    topics = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(transactionalID)
                    writer.structures(topics)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
