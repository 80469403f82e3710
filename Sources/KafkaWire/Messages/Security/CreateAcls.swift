// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Creates ACLs.
    package enum CreateAcls: KafkaAPI {
        package static let key: Int16 = 30
        package static let versions: ClosedRange<Int16> = 0...3
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var rules: [Rule]

            package init(
                rules: [Rule] = []
            ) {
                self.rules = rules
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                rules = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(rules)
                writer.taggedFields(0)
            }

            package struct Rule: KafkaStruct {
                package var resourceType: Int8
                package var resourceName: String
                package var resourcePatternType: Int8
                package var principal: String
                package var host: String
                package var operation: Int8
                package var permissionType: Int8

                package init(
                    resourceType: Int8 = 0,
                    resourceName: String = "",
                    resourcePatternType: Int8 = 3,
                    principal: String = "",
                    host: String = "",
                    operation: Int8 = 0,
                    permissionType: Int8 = 0
                ) {
                    self.resourceType = resourceType
                    self.resourceName = resourceName
                    self.resourcePatternType = resourcePatternType
                    self.principal = principal
                    self.host = host
                    self.operation = operation
                    self.permissionType = permissionType
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    resourceType = try reader.integer()
                    resourceName = try reader.string()
                    if version >= 1 { resourcePatternType = try reader.integer() }
                    principal = try reader.string()
                    host = try reader.string()
                    operation = try reader.integer()
                    permissionType = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.integer(resourceType)
                    writer.string(resourceName)
                    if version >= 1 { writer.integer(resourcePatternType) }
                    writer.string(principal)
                    writer.string(host)
                    writer.integer(operation)
                    writer.integer(permissionType)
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
                package var error: ErrorCode?
                package var errorMessage: String?

                package init(
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil
                ) {
                    self.error = error
                    self.errorMessage = errorMessage
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
