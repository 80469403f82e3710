// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Deletes groups and their offsets.
    package enum DeleteGroups: KafkaAPI {
        package static let key: Int16 = 42
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var groupIDs: [String]

            package init(
                groupIDs: [String] = []
            ) {
                self.groupIDs = groupIDs
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                groupIDs = try reader.strings()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.strings(groupIDs)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var results: [Result]

            package init(
                throttleMilliseconds: Int32 = 0,
                results: [Result] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.results = results
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                results = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(results)
                writer.taggedFields(0)
            }

            package struct Result: KafkaStruct {
                package var groupID: String
                package var error: ErrorCode?

                package init(
                    groupID: String = "",
                    error: ErrorCode? = nil
                ) {
                    self.groupID = groupID
                    self.error = error
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    groupID = try reader.string()
                    error = try reader.error()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(groupID)
                    writer.error(error)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
