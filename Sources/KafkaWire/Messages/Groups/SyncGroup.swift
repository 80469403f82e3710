// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Distributes the group leader's assignment to the members of a classic group.
    package enum SyncGroup: KafkaAPI {
        package static let key: Int16 = 14
        package static let versions: ClosedRange<Int16> = 0...5
        package static let firstFlexibleVersion: Int16 = 4

        package struct Request: KafkaStruct {
            package var groupID: String
            package var generationID: Int32
            package var memberID: String
            package var groupInstanceID: String?
            package var protocolType: String?
            package var protocolName: String?
            /// Empty unless the sender is the group leader.
            package var assignments: [Assignment]

            package init(
                groupID: String = "",
                generationID: Int32 = 0,
                memberID: String = "",
                groupInstanceID: String? = nil,
                protocolType: String? = nil,
                protocolName: String? = nil,
                assignments: [Assignment] = []
            ) {
                self.groupID = groupID
                self.generationID = generationID
                self.memberID = memberID
                self.groupInstanceID = groupInstanceID
                self.protocolType = protocolType
                self.protocolName = protocolName
                self.assignments = assignments
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.string()
                generationID = try reader.integer()
                memberID = try reader.string()
                if version >= 3 { groupInstanceID = try reader.nullableString() }
                if version >= 5 { protocolType = try reader.nullableString() }
                if version >= 5 { protocolName = try reader.nullableString() }
                assignments = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.string(groupID)
                writer.integer(generationID)
                writer.string(memberID)
                if version >= 3 { writer.nullableString(groupInstanceID) }
                if version >= 5 { writer.nullableString(protocolType) }
                if version >= 5 { writer.nullableString(protocolName) }
                writer.structures(assignments)
                writer.taggedFields(0)
            }

            package struct Assignment: KafkaStruct {
                package var memberID: String
                package var assignment: ByteBuffer

                package init(
                    memberID: String = "",
                    assignment: ByteBuffer = ByteBuffer()
                ) {
                    self.memberID = memberID
                    self.assignment = assignment
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    memberID = try reader.string()
                    assignment = try reader.bytes()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(memberID)
                    writer.bytes(assignment)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var protocolType: String?
            package var protocolName: String?
            package var assignment: ByteBuffer

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                protocolType: String? = nil,
                protocolName: String? = nil,
                assignment: ByteBuffer = ByteBuffer()
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.protocolType = protocolType
                self.protocolName = protocolName
                self.assignment = assignment
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                error = try reader.error()
                if version >= 5 { protocolType = try reader.nullableString() }
                if version >= 5 { protocolName = try reader.nullableString() }
                assignment = try reader.bytes()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(throttleMilliseconds) }
                writer.error(error)
                if version >= 5 { writer.nullableString(protocolType) }
                if version >= 5 { writer.nullableString(protocolName) }
                writer.bytes(assignment)
                writer.taggedFields(0)
            }
        }
    }
}
