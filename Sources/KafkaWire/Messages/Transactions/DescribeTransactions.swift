// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Describes transactions by their ids.
    package enum DescribeTransactions: KafkaAPI {
        package static let key: Int16 = 65
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var transactionalIDs: [String]

            package init(
                transactionalIDs: [String] = []
            ) {
                self.transactionalIDs = transactionalIDs
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                transactionalIDs = try reader.strings()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.strings(transactionalIDs)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var transactionStates: [Transaction]

            package init(
                throttleMilliseconds: Int32 = 0,
                transactionStates: [Transaction] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.transactionStates = transactionStates
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                transactionStates = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(transactionStates)
                writer.taggedFields(0)
            }

            package struct Transaction: KafkaStruct {
                package var error: ErrorCode?
                package var transactionalID: String
                package var transactionState: String
                package var transactionTimeoutMilliseconds: Int32
                package var transactionStartTime: Int64
                package var producerID: Int64
                package var producerEpoch: Int16
                package var topics: [Topic]

                package init(
                    error: ErrorCode? = nil,
                    transactionalID: String = "",
                    transactionState: String = "",
                    transactionTimeoutMilliseconds: Int32 = 0,
                    transactionStartTime: Int64 = 0,
                    producerID: Int64 = 0,
                    producerEpoch: Int16 = 0,
                    topics: [Topic] = []
                ) {
                    self.error = error
                    self.transactionalID = transactionalID
                    self.transactionState = transactionState
                    self.transactionTimeoutMilliseconds = transactionTimeoutMilliseconds
                    self.transactionStartTime = transactionStartTime
                    self.producerID = producerID
                    self.producerEpoch = producerEpoch
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    transactionalID = try reader.string()
                    transactionState = try reader.string()
                    transactionTimeoutMilliseconds = try reader.integer()
                    transactionStartTime = try reader.integer()
                    producerID = try reader.integer()
                    producerEpoch = try reader.integer()
                    topics = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.string(transactionalID)
                    writer.string(transactionState)
                    writer.integer(transactionTimeoutMilliseconds)
                    writer.integer(transactionStartTime)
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
        }
    }
}
