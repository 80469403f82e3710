// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Adds a consumer group's offsets to a transaction.
    package enum AddOffsetsToTxn: KafkaAPI {
        package static let key: Int16 = 25
        package static let versions: ClosedRange<Int16> = 0...4
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var transactionalID: String
            package var producerID: Int64
            package var producerEpoch: Int16
            package var groupID: String

            package init(
                transactionalID: String = "",
                producerID: Int64 = 0,
                producerEpoch: Int16 = 0,
                groupID: String = ""
            ) {
                self.transactionalID = transactionalID
                self.producerID = producerID
                self.producerEpoch = producerEpoch
                self.groupID = groupID
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                transactionalID = try reader.string()
                producerID = try reader.integer()
                producerEpoch = try reader.integer()
                groupID = try reader.string()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.string(transactionalID)
                writer.integer(producerID)
                writer.integer(producerEpoch)
                writer.string(groupID)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.taggedFields(0)
            }
        }
    }
}
