// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the coordinator of a group or a transaction.
    package enum FindCoordinator: KafkaAPI {
        package static let key: Int16 = 10
        package static let versions: ClosedRange<Int16> = 0...6
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var key: String
            /// 0: a group; 1: a transactional id; 2: a partition of a share group.
            package var keyType: Int8
            package var coordinatorKeys: [String]

            package init(
                key: String = "",
                keyType: Int8 = 0,
                coordinatorKeys: [String] = []
            ) {
                self.key = key
                self.keyType = keyType
                self.coordinatorKeys = coordinatorKeys
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version <= 3 { key = try reader.string() }
                if version >= 1 { keyType = try reader.integer() }
                if version >= 4 { coordinatorKeys = try reader.strings() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version <= 3 { writer.string(key) }
                if version >= 1 { writer.integer(keyType) }
                if version >= 4 { writer.strings(coordinatorKeys) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var nodeID: Int32
            package var host: String
            package var port: Int32
            package var coordinators: [Coordinator]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                nodeID: Int32 = 0,
                host: String = "",
                port: Int32 = 0,
                coordinators: [Coordinator] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.nodeID = nodeID
                self.host = host
                self.port = port
                self.coordinators = coordinators
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                if version <= 3 { error = try reader.error() }
                if version >= 1 && version <= 3 { errorMessage = try reader.nullableString() }
                if version <= 3 { nodeID = try reader.integer() }
                if version <= 3 { host = try reader.string() }
                if version <= 3 { port = try reader.integer() }
                if version >= 4 { coordinators = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(throttleMilliseconds) }
                if version <= 3 { writer.error(error) }
                if version >= 1 && version <= 3 { writer.errorMessage(errorMessage) }
                if version <= 3 { writer.integer(nodeID) }
                if version <= 3 { writer.string(host) }
                if version <= 3 { writer.integer(port) }
                if version >= 4 { writer.structures(coordinators) }
                writer.taggedFields(0)
            }

            package struct Coordinator: KafkaStruct {
                package var key: String
                package var nodeID: Int32
                package var host: String
                package var port: Int32
                package var error: ErrorCode?
                package var errorMessage: String?

                package init(
                    key: String = "",
                    nodeID: Int32 = 0,
                    host: String = "",
                    port: Int32 = 0,
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil
                ) {
                    self.key = key
                    self.nodeID = nodeID
                    self.host = host
                    self.port = port
                    self.error = error
                    self.errorMessage = errorMessage
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    key = try reader.string()
                    nodeID = try reader.integer()
                    host = try reader.string()
                    port = try reader.integer()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(key)
                    writer.integer(nodeID)
                    writer.string(host)
                    writer.integer(port)
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
