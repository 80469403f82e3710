// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Lists the transactions that a broker coordinates.
    package enum ListTransactions: KafkaAPI {
        package static let key: Int16 = 66
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var stateFilters: [String]
            package var producerIDFilters: [Int64]
            package var durationFilter: Int64
            package var transactionalIDPattern: String?

            package init(
                stateFilters: [String] = [],
                producerIDFilters: [Int64] = [],
                durationFilter: Int64 = -1,
                transactionalIDPattern: String? = nil
            ) {
                self.stateFilters = stateFilters
                self.producerIDFilters = producerIDFilters
                self.durationFilter = durationFilter
                self.transactionalIDPattern = transactionalIDPattern
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                stateFilters = try reader.strings()
                producerIDFilters = try reader.integers()
                if version >= 1 { durationFilter = try reader.integer() }
                if version >= 2 { transactionalIDPattern = try reader.nullableString() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.strings(stateFilters)
                writer.integers(producerIDFilters)
                if version >= 1 { writer.integer(durationFilter) }
                if version >= 2 { writer.nullableString(transactionalIDPattern) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var unknownStateFilters: [String]
            package var transactionStates: [Transaction]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                unknownStateFilters: [String] = [],
                transactionStates: [Transaction] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.unknownStateFilters = unknownStateFilters
                self.transactionStates = transactionStates
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                unknownStateFilters = try reader.strings()
                transactionStates = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.strings(unknownStateFilters)
                writer.structures(transactionStates)
                writer.taggedFields(0)
            }

            package struct Transaction: KafkaStruct {
                package var transactionalID: String
                package var producerID: Int64
                package var transactionState: String

                package init(
                    transactionalID: String = "",
                    producerID: Int64 = 0,
                    transactionState: String = ""
                ) {
                    self.transactionalID = transactionalID
                    self.producerID = producerID
                    self.transactionState = transactionState
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    transactionalID = try reader.string()
                    producerID = try reader.integer()
                    transactionState = try reader.string()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(transactionalID)
                    writer.integer(producerID)
                    writer.string(transactionState)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
