// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Carries the SASL authentication exchange.
    package enum SaslAuthenticate: KafkaAPI {
        package static let key: Int16 = 36
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var authBytes: ByteBuffer

            package init(
                authBytes: ByteBuffer = ByteBuffer()
            ) {
                self.authBytes = authBytes
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                authBytes = try reader.bytes()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.bytes(authBytes)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var error: ErrorCode?
            package var errorMessage: String?
            package var authBytes: ByteBuffer
            package var sessionLifetimeMilliseconds: Int64

            package init(
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                authBytes: ByteBuffer = ByteBuffer(),
                sessionLifetimeMilliseconds: Int64 = 0
            ) {
                self.error = error
                self.errorMessage = errorMessage
                self.authBytes = authBytes
                self.sessionLifetimeMilliseconds = sessionLifetimeMilliseconds
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                authBytes = try reader.bytes()
                if version >= 1 { sessionLifetimeMilliseconds = try reader.integer() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.error(error)
                writer.errorMessage(errorMessage)
                writer.bytes(authBytes)
                if version >= 1 { writer.integer(sessionLifetimeMilliseconds) }
                writer.taggedFields(0)
            }
        }
    }
}
