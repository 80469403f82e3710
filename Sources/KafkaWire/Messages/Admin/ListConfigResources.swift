// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Lists the resources that have configs.
    package enum ListConfigResources: KafkaAPI {
        package static let key: Int16 = 74
        package static let versions: ClosedRange<Int16> = 0...1
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var resourceTypes: [Int8]

            package init(
                resourceTypes: [Int8] = []
            ) {
                self.resourceTypes = resourceTypes
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { resourceTypes = try reader.integers() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integers(resourceTypes) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var configResources: [Resource]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                configResources: [Resource] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.configResources = configResources
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                configResources = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.structures(configResources)
                writer.taggedFields(0)
            }

            package struct Resource: KafkaStruct {
                package var resourceName: String
                package var resourceType: Int8

                package init(
                    resourceName: String = "",
                    resourceType: Int8 = 16
                ) {
                    self.resourceName = resourceName
                    self.resourceType = resourceType
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    resourceName = try reader.string()
                    if version >= 1 { resourceType = try reader.integer() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.string(resourceName)
                    if version >= 1 { writer.integer(resourceType) }
                    writer.taggedFields(0)
                }
            }
        }
    }
}
