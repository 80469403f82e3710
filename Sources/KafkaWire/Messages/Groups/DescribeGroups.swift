// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Describes classic groups and their members.
    package enum DescribeGroups: KafkaAPI {
        package static let key: Int16 = 15
        package static let versions: ClosedRange<Int16> = 0...6
        package static let firstFlexibleVersion: Int16 = 5

        package struct Request: KafkaStruct {
            package var groupIDs: [String]
            package var includeAuthorizedOperations: Bool

            package init(
                groupIDs: [String] = [],
                includeAuthorizedOperations: Bool = false
            ) {
                self.groupIDs = groupIDs
                self.includeAuthorizedOperations = includeAuthorizedOperations
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupIDs = try reader.strings()
                if version >= 3 { includeAuthorizedOperations = try reader.bool() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.strings(groupIDs)
                if version >= 3 { writer.bool(includeAuthorizedOperations) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var groups: [Group]

            package init(
                throttleMilliseconds: Int32 = 0,
                groups: [Group] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.groups = groups
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                groups = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(throttleMilliseconds) }
                writer.structures(groups)
                writer.taggedFields(0)
            }

            package struct Group: KafkaStruct {
                package var error: ErrorCode?
                package var errorMessage: String?
                package var groupID: String
                package var groupState: String
                package var protocolType: String
                package var protocolData: String
                package var members: [Member]
                package var authorizedOperations: Int32

                package init(
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    groupID: String = "",
                    groupState: String = "",
                    protocolType: String = "",
                    protocolData: String = "",
                    members: [Member] = [],
                    authorizedOperations: Int32 = .min
                ) {
                    self.error = error
                    self.errorMessage = errorMessage
                    self.groupID = groupID
                    self.groupState = groupState
                    self.protocolType = protocolType
                    self.protocolData = protocolData
                    self.members = members
                    self.authorizedOperations = authorizedOperations
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    error = try reader.error()
                    if version >= 6 { errorMessage = try reader.nullableString() }
                    groupID = try reader.string()
                    groupState = try reader.string()
                    protocolType = try reader.string()
                    protocolData = try reader.string()
                    members = try reader.structures()
                    if version >= 3 { authorizedOperations = try reader.integer() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.error(error)
                    if version >= 6 { writer.errorMessage(errorMessage) }
                    writer.string(groupID)
                    writer.string(groupState)
                    writer.string(protocolType)
                    writer.string(protocolData)
                    writer.structures(members)
                    if version >= 3 { writer.integer(authorizedOperations) }
                    writer.taggedFields(0)
                }

                package struct Member: KafkaStruct {
                    package var memberID: String
                    package var groupInstanceID: String?
                    package var clientID: String
                    package var clientHost: String
                    package var memberMetadata: ByteBuffer
                    package var memberAssignment: ByteBuffer

                    package init(
                        memberID: String = "",
                        groupInstanceID: String? = nil,
                        clientID: String = "",
                        clientHost: String = "",
                        memberMetadata: ByteBuffer = ByteBuffer(),
                        memberAssignment: ByteBuffer = ByteBuffer()
                    ) {
                        self.memberID = memberID
                        self.groupInstanceID = groupInstanceID
                        self.clientID = clientID
                        self.clientHost = clientHost
                        self.memberMetadata = memberMetadata
                        self.memberAssignment = memberAssignment
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        memberID = try reader.string()
                        if version >= 4 { groupInstanceID = try reader.nullableString() }
                        clientID = try reader.string()
                        clientHost = try reader.string()
                        memberMetadata = try reader.bytes()
                        memberAssignment = try reader.bytes()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.string(memberID)
                        if version >= 4 { writer.nullableString(groupInstanceID) }
                        writer.string(clientID)
                        writer.string(clientHost)
                        writer.bytes(memberMetadata)
                        writer.bytes(memberAssignment)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
