// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Allocates a producer id and epoch for idempotent or transactional writes.
    package enum InitProducerId: KafkaAPI {
        package static let key: Int16 = 22
        package static let versions: ClosedRange<Int16> = 0...5
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var transactionalID: String?
            package var transactionTimeoutMilliseconds: Int32
            package var producerID: Int64
            package var producerEpoch: Int16

            package init(
                transactionalID: String? = nil,
                transactionTimeoutMilliseconds: Int32 = 0,
                producerID: Int64 = -1,
                producerEpoch: Int16 = -1
            ) {
                self.transactionalID = transactionalID
                self.transactionTimeoutMilliseconds = transactionTimeoutMilliseconds
                self.producerID = producerID
                self.producerEpoch = producerEpoch
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                transactionalID = try reader.nullableString()
                transactionTimeoutMilliseconds = try reader.integer()
                if version >= 3 { producerID = try reader.integer() }
                if version >= 3 { producerEpoch = try reader.integer() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.nullableString(transactionalID)
                writer.integer(transactionTimeoutMilliseconds)
                if version >= 3 { writer.integer(producerID) }
                if version >= 3 { writer.integer(producerEpoch) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var producerID: Int64
            package var producerEpoch: Int16

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                producerID: Int64 = -1,
                producerEpoch: Int16 = 0
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.producerID = producerID
                self.producerEpoch = producerEpoch
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                producerID = try reader.integer()
                producerEpoch = try reader.integer()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.integer(producerID)
                writer.integer(producerEpoch)
                writer.taggedFields(0)
            }
        }
    }
}
