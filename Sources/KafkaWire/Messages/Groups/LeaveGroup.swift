// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Removes members from a classic group.
    package enum LeaveGroup: KafkaAPI {
        package static let key: Int16 = 13
        package static let versions: ClosedRange<Int16> = 0...5
        package static let firstFlexibleVersion: Int16 = 4

        package struct Request: KafkaStruct {
            package var groupID: String
            package var memberID: String
            package var members: [Member]

            package init(
                groupID: String = "",
                memberID: String = "",
                members: [Member] = []
            ) {
                self.groupID = groupID
                self.memberID = memberID
                self.members = members
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.string()
                if version <= 2 { memberID = try reader.string() }
                if version >= 3 { members = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.string(groupID)
                if version <= 2 { writer.string(memberID) }
                if version >= 3 { writer.structures(members) }
                writer.taggedFields(0)
            }

            package struct Member: KafkaStruct {
                package var memberID: String
                package var groupInstanceID: String?
                package var reason: String?

                package init(
                    memberID: String = "",
                    groupInstanceID: String? = nil,
                    reason: String? = nil
                ) {
                    self.memberID = memberID
                    self.groupInstanceID = groupInstanceID
                    self.reason = reason
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    memberID = try reader.string()
                    groupInstanceID = try reader.nullableString()
                    if version >= 5 { reason = try reader.nullableString() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.string(memberID)
                    writer.nullableString(groupInstanceID)
                    if version >= 5 { writer.nullableString(reason) }
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var members: [Member]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                members: [Member] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.members = members
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                error = try reader.error()
                if version >= 3 { members = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(throttleMilliseconds) }
                writer.error(error)
                if version >= 3 { writer.structures(members) }
                writer.taggedFields(0)
            }

            package struct Member: KafkaStruct {
                package var memberID: String
                package var groupInstanceID: String?
                package var error: ErrorCode?

                package init(
                    memberID: String = "",
                    groupInstanceID: String? = nil,
                    error: ErrorCode? = nil
                ) {
                    self.memberID = memberID
                    self.groupInstanceID = groupInstanceID
                    self.error = error
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    memberID = try reader.string()
                    groupInstanceID = try reader.nullableString()
                    error = try reader.error()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(memberID)
                    writer.nullableString(groupInstanceID)
                    writer.error(error)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
