// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Lists the users that have SCRAM credentials.
    package enum DescribeUserScramCredentials: KafkaAPI {
        package static let key: Int16 = 50
        package static let versions: ClosedRange<Int16> = 0...0
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var users: [User]?

            package init(
                users: [User]? = nil
            ) {
                self.users = users
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                users = try reader.nullableStructures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.nullableStructures(users)
                writer.taggedFields(0)
            }

            package struct User: KafkaStruct {
                package var name: String

                package init(
                    name: String = ""
                ) {
                    self.name = name
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var results: [Result]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                results: [Result] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.results = results
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                results = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                writer.structures(results)
                writer.taggedFields(0)
            }

            package struct Result: KafkaStruct {
                package var user: String
                package var error: ErrorCode?
                package var errorMessage: String?
                package var credentials: [Credential]

                package init(
                    user: String = "",
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    credentials: [Credential] = []
                ) {
                    self.user = user
                    self.error = error
                    self.errorMessage = errorMessage
                    self.credentials = credentials
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    user = try reader.string()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    credentials = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(user)
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.structures(credentials)
                    writer.taggedFields(0)
                }

                package struct Credential: KafkaStruct {
                    package var mechanism: Int8
                    package var iterations: Int32

                    package init(
                        mechanism: Int8 = 0,
                        iterations: Int32 = 0
                    ) {
                        self.mechanism = mechanism
                        self.iterations = iterations
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        mechanism = try reader.integer()
                        iterations = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(mechanism)
                        writer.integer(iterations)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
