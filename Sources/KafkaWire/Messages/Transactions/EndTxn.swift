// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Commits or aborts a transaction.
    package enum EndTxn: KafkaAPI {
        package static let key: Int16 = 26
        package static let versions: ClosedRange<Int16> = 0...5
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var transactionalID: String
            package var producerID: Int64
            package var producerEpoch: Int16
            package var committed: Bool

            package init(
                transactionalID: String = "",
                producerID: Int64 = 0,
                producerEpoch: Int16 = 0,
                committed: Bool = false
            ) {
                self.transactionalID = transactionalID
                self.producerID = producerID
                self.producerEpoch = producerEpoch
                self.committed = committed
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                transactionalID = try reader.string()
                producerID = try reader.integer()
                producerEpoch = try reader.integer()
                committed = try reader.bool()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.string(transactionalID)
                writer.integer(producerID)
                writer.integer(producerEpoch)
                writer.bool(committed)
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
                producerEpoch: Int16 = -1
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.producerID = producerID
                self.producerEpoch = producerEpoch
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                if version >= 5 { producerID = try reader.integer() }
                if version >= 5 { producerEpoch = try reader.integer() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                writer.error(error)
                if version >= 5 { writer.integer(producerID) }
                if version >= 5 { writer.integer(producerEpoch) }
                writer.taggedFields(0)
            }
        }
    }
}
