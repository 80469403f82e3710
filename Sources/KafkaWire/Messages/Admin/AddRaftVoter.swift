// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Promotes a controller to a voter of the metadata quorum (KIP-853).
    package enum AddRaftVoter: KafkaAPI {
        package static let key: Int16 = 80
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var clusterID: String?
            package var timeoutMilliseconds: Int32
            package var voterID: Int32
            package var voterDirectoryID: UniqueID
            package var listeners: [Listener]

            package init(
                clusterID: String? = nil,
                timeoutMilliseconds: Int32 = 0,
                voterID: Int32 = 0,
                voterDirectoryID: UniqueID = .zero,
                listeners: [Listener] = []
            ) {
                self.clusterID = clusterID
                self.timeoutMilliseconds = timeoutMilliseconds
                self.voterID = voterID
                self.voterDirectoryID = voterDirectoryID
                self.listeners = listeners
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                clusterID = try reader.nullableString()
                timeoutMilliseconds = try reader.integer()
                voterID = try reader.integer()
                voterDirectoryID = try reader.id()
                listeners = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.nullableString(clusterID)
                writer.integer(timeoutMilliseconds)
                writer.integer(voterID)
                writer.id(voterDirectoryID)
                writer.structures(listeners)
                writer.taggedFields(0)
            }

            package struct Listener: KafkaStruct {
                package var name: String
                package var host: String
                package var port: UInt16

                package init(
                    name: String = "",
                    host: String = "",
                    port: UInt16 = 0
                ) {
                    self.name = name
                    self.host = host
                    self.port = port
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    host = try reader.string()
                    port = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.string(host)
                    writer.integer(port)
                    writer.taggedFields(0)
                }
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
