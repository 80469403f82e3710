// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Keeps the session of a classic group's member alive.
    package enum Heartbeat: KafkaAPI {
        package static let key: Int16 = 12
        package static let versions: ClosedRange<Int16> = 0...4
        package static let firstFlexibleVersion: Int16 = 4

        package struct Request: KafkaStruct {
            package var groupID: String
            package var generationID: Int32
            package var memberID: String
            package var groupInstanceID: String?

            package init(
                groupID: String = "",
                generationID: Int32 = 0,
                memberID: String = "",
                groupInstanceID: String? = nil
            ) {
                self.groupID = groupID
                self.generationID = generationID
                self.memberID = memberID
                self.groupInstanceID = groupInstanceID
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.string()
                generationID = try reader.integer()
                memberID = try reader.string()
                if version >= 3 { groupInstanceID = try reader.nullableString() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.string(groupID)
                writer.integer(generationID)
                writer.string(memberID)
                if version >= 3 { writer.nullableString(groupInstanceID) }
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
                let version = reader.version
                self.init()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                error = try reader.error()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(throttleMilliseconds) }
                writer.error(error)
                writer.taggedFields(0)
            }
        }
    }
}
