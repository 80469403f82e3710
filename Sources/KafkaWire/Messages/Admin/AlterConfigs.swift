// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Replaces all configs of topics and brokers.
    package enum AlterConfigs: KafkaAPI {
        package static let key: Int16 = 33
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var resources: [Resource]
            package var validateOnly: Bool

            package init(
                resources: [Resource] = [],
                validateOnly: Bool = false
            ) {
                self.resources = resources
                self.validateOnly = validateOnly
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                resources = try reader.structures()
                validateOnly = try reader.bool()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(resources)
                writer.bool(validateOnly)
                writer.taggedFields(0)
            }

            package struct Resource: KafkaStruct {
                package var resourceType: Int8
                package var resourceName: String
                package var configs: [Config]

                package init(
                    resourceType: Int8 = 0,
                    resourceName: String = "",
                    configs: [Config] = []
                ) {
                    self.resourceType = resourceType
                    self.resourceName = resourceName
                    self.configs = configs
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    resourceType = try reader.integer()
                    resourceName = try reader.string()
                    configs = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.integer(resourceType)
                    writer.string(resourceName)
                    writer.structures(configs)
                    writer.taggedFields(0)
                }

                package struct Config: KafkaStruct {
                    package var name: String
                    package var value: String?

                    package init(
                        name: String = "",
                        value: String? = nil
                    ) {
                        self.name = name
                        self.value = value
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        name = try reader.string()
                        value = try reader.nullableString()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(name)
                        writer.nullableString(value)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var resources: [Resource]

            package init(
                throttleMilliseconds: Int32 = 0,
                resources: [Resource] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.resources = resources
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                resources = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(resources)
                writer.taggedFields(0)
            }

            package struct Resource: KafkaStruct {
                package var error: ErrorCode?
                package var errorMessage: String?
                package var resourceType: Int8
                package var resourceName: String

                package init(
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    resourceType: Int8 = 0,
                    resourceName: String = ""
                ) {
                    self.error = error
                    self.errorMessage = errorMessage
                    self.resourceType = resourceType
                    self.resourceName = resourceName
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    resourceType = try reader.integer()
                    resourceName = try reader.string()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.integer(resourceType)
                    writer.string(resourceName)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
