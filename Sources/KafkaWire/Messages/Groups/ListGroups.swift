// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Lists the groups that a broker coordinates.
    package enum ListGroups: KafkaAPI {
        package static let key: Int16 = 16
        package static let versions: ClosedRange<Int16> = 0...5
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var statesFilter: [String]
            package var typesFilter: [String]

            package init(
                statesFilter: [String] = [],
                typesFilter: [String] = []
            ) {
                self.statesFilter = statesFilter
                self.typesFilter = typesFilter
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 4 { statesFilter = try reader.strings() }
                if version >= 5 { typesFilter = try reader.strings() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 4 { writer.strings(statesFilter) }
                if version >= 5 { writer.strings(typesFilter) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var groups: [Group]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                groups: [Group] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.groups = groups
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                error = try reader.error()
                groups = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(throttleMilliseconds) }
                writer.error(error)
                writer.structures(groups)
                writer.taggedFields(0)
            }

            package struct Group: KafkaStruct {
                package var groupID: String
                package var protocolType: String
                package var groupState: String
                package var groupType: String

                package init(
                    groupID: String = "",
                    protocolType: String = "",
                    groupState: String = "",
                    groupType: String = ""
                ) {
                    self.groupID = groupID
                    self.protocolType = protocolType
                    self.groupState = groupState
                    self.groupType = groupType
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    groupID = try reader.string()
                    protocolType = try reader.string()
                    if version >= 4 { groupState = try reader.string() }
                    if version >= 5 { groupType = try reader.string() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.string(groupID)
                    writer.string(protocolType)
                    if version >= 4 { writer.string(groupState) }
                    if version >= 5 { writer.string(groupType) }
                    writer.taggedFields(0)
                }
            }
        }
    }
}
