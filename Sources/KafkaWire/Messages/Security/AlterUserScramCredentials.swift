// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Sets and deletes SCRAM credentials.
    package enum AlterUserScramCredentials: KafkaAPI {
        package static let key: Int16 = 51
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var deletions: [Deletion]
            package var additions: [Addition]

            package init(
                deletions: [Deletion] = [],
                additions: [Addition] = []
            ) {
                self.deletions = deletions
                self.additions = additions
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                deletions = try reader.structures()
                additions = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(deletions)
                writer.structures(additions)
                writer.taggedFields(0)
            }

            package struct Deletion: KafkaStruct {
                package var name: String
                package var mechanism: Int8

                package init(
                    name: String = "",
                    mechanism: Int8 = 0
                ) {
                    self.name = name
                    self.mechanism = mechanism
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    mechanism = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(mechanism)
                    writer.taggedFields(0)
                }
            }

            package struct Addition: KafkaStruct {
                package var name: String
                package var mechanism: Int8
                package var iterations: Int32
                package var salt: ByteBuffer
                package var saltedPassword: ByteBuffer

                package init(
                    name: String = "",
                    mechanism: Int8 = 0,
                    iterations: Int32 = 0,
                    salt: ByteBuffer = ByteBuffer(),
                    saltedPassword: ByteBuffer = ByteBuffer()
                ) {
                    self.name = name
                    self.mechanism = mechanism
                    self.iterations = iterations
                    self.salt = salt
                    self.saltedPassword = saltedPassword
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    mechanism = try reader.integer()
                    iterations = try reader.integer()
                    salt = try reader.bytes()
                    saltedPassword = try reader.bytes()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(mechanism)
                    writer.integer(iterations)
                    writer.bytes(salt)
                    writer.bytes(saltedPassword)
                    writer.taggedFields(0)
                }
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
                package var user: String
                package var error: ErrorCode?
                package var errorMessage: String?

                package init(
                    user: String = "",
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil
                ) {
                    self.user = user
                    self.error = error
                    self.errorMessage = errorMessage
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    user = try reader.string()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(user)
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
