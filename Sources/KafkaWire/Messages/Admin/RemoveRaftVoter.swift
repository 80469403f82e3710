// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Demotes a voter of the metadata quorum to an observer (KIP-853).
    package enum RemoveRaftVoter: KafkaAPI {
        package static let key: Int16 = 81
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var clusterID: String?
            package var voterID: Int32
            package var voterDirectoryID: UniqueID

            package init(
                clusterID: String? = nil,
                voterID: Int32 = 0,
                voterDirectoryID: UniqueID = .zero
            ) {
                self.clusterID = clusterID
                self.voterID = voterID
                self.voterDirectoryID = voterDirectoryID
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                clusterID = try reader.nullableString()
                voterID = try reader.integer()
                voterDirectoryID = try reader.id()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.nullableString(clusterID)
                writer.integer(voterID)
                writer.id(voterDirectoryID)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                writer.taggedFields(0)
            }
        }
    }
}
