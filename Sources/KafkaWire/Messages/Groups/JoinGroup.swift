// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Joins a classic consumer group and waits for the other members.
    package enum JoinGroup: KafkaAPI {
        package static let key: Int16 = 11
        package static let versions: ClosedRange<Int16> = 0...9
        package static let firstFlexibleVersion: Int16 = 6

        package struct Request: KafkaStruct {
            package var groupID: String
            package var sessionTimeoutMilliseconds: Int32
            package var rebalanceTimeoutMilliseconds: Int32
            package var memberID: String
            package var groupInstanceID: String?
            package var protocolType: String
            package var protocols: [GroupProtocol]
            package var reason: String?

            package init(
                groupID: String = "",
                sessionTimeoutMilliseconds: Int32 = 0,
                rebalanceTimeoutMilliseconds: Int32 = -1,
                memberID: String = "",
                groupInstanceID: String? = nil,
                protocolType: String = "",
                protocols: [GroupProtocol] = [],
                reason: String? = nil
            ) {
                self.groupID = groupID
                self.sessionTimeoutMilliseconds = sessionTimeoutMilliseconds
                self.rebalanceTimeoutMilliseconds = rebalanceTimeoutMilliseconds
                self.memberID = memberID
                self.groupInstanceID = groupInstanceID
                self.protocolType = protocolType
                self.protocols = protocols
                self.reason = reason
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.string()
                sessionTimeoutMilliseconds = try reader.integer()
                if version >= 1 { rebalanceTimeoutMilliseconds = try reader.integer() }
                memberID = try reader.string()
                if version >= 5 { groupInstanceID = try reader.nullableString() }
                protocolType = try reader.string()
                protocols = try reader.structures()
                if version >= 8 { reason = try reader.nullableString() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.string(groupID)
                writer.integer(sessionTimeoutMilliseconds)
                if version >= 1 { writer.integer(rebalanceTimeoutMilliseconds) }
                writer.string(memberID)
                if version >= 5 { writer.nullableString(groupInstanceID) }
                writer.string(protocolType)
                writer.structures(protocols)
                if version >= 8 { writer.nullableString(reason) }
                writer.taggedFields(0)
            }

            package struct GroupProtocol: KafkaStruct {
                package var name: String
                package var metadata: ByteBuffer

                package init(
                    name: String = "",
                    metadata: ByteBuffer = ByteBuffer()
                ) {
                    self.name = name
                    self.metadata = metadata
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    metadata = try reader.bytes()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.bytes(metadata)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var generationID: Int32
            package var protocolType: String?
            package var protocolName: String?
            package var leader: String
            package var skipAssignment: Bool
            package var memberID: String
            package var members: [Member]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                generationID: Int32 = -1,
                protocolType: String? = nil,
                protocolName: String? = nil,
                leader: String = "",
                skipAssignment: Bool = false,
                memberID: String = "",
                members: [Member] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.generationID = generationID
                self.protocolType = protocolType
                self.protocolName = protocolName
                self.leader = leader
                self.skipAssignment = skipAssignment
                self.memberID = memberID
                self.members = members
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 2 { throttleMilliseconds = try reader.integer() }
                error = try reader.error()
                generationID = try reader.integer()
                if version >= 7 { protocolType = try reader.nullableString() }
                protocolName = try reader.nullableString()
                leader = try reader.string()
                if version >= 9 { skipAssignment = try reader.bool() }
                memberID = try reader.string()
                members = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 2 { writer.integer(throttleMilliseconds) }
                writer.error(error)
                writer.integer(generationID)
                if version >= 7 { writer.nullableString(protocolType) }
                writer.nullableString(version >= 7 ? protocolName : protocolName ?? "")
                writer.string(leader)
                if version >= 9 { writer.bool(skipAssignment) }
                writer.string(memberID)
                writer.structures(members)
                writer.taggedFields(0)
            }

            package struct Member: KafkaStruct {
                package var memberID: String
                package var groupInstanceID: String?
                package var metadata: ByteBuffer

                package init(
                    memberID: String = "",
                    groupInstanceID: String? = nil,
                    metadata: ByteBuffer = ByteBuffer()
                ) {
                    self.memberID = memberID
                    self.groupInstanceID = groupInstanceID
                    self.metadata = metadata
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    memberID = try reader.string()
                    if version >= 5 { groupInstanceID = try reader.nullableString() }
                    metadata = try reader.bytes()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.string(memberID)
                    if version >= 5 { writer.nullableString(groupInstanceID) }
                    writer.bytes(metadata)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
