// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Selects the SASL mechanism.
    package enum SaslHandshake: KafkaAPI {
        package static let key: Int16 = 17
        package static let versions: ClosedRange<Int16> = 0...1
        package static let firstFlexibleVersion: Int16 = .max

        package struct Request: KafkaStruct {
            package var mechanism: String

            package init(
                mechanism: String = ""
            ) {
                self.mechanism = mechanism
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                mechanism = try reader.string()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.string(mechanism)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var error: ErrorCode?
            package var mechanisms: [String]

            package init(
                error: ErrorCode? = nil,
                mechanisms: [String] = []
            ) {
                self.error = error
                self.mechanisms = mechanisms
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                error = try reader.error()
                mechanisms = try reader.strings()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.error(error)
                writer.strings(mechanisms)
                writer.taggedFields(0)
            }
        }
    }
}
