// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Sets or removes quotas (KIP-546).
    package enum AlterClientQuotas: KafkaAPI {
        package static let key: Int16 = 49
        package static let versions: ClosedRange<Int16> = 0...1
        package static let firstFlexibleVersion: Int16 = 1

        package struct Request: KafkaStruct {
            package var entries: [Entry]
            package var validateOnly: Bool

            package init(
                entries: [Entry] = [],
                validateOnly: Bool = false
            ) {
                self.entries = entries
                self.validateOnly = validateOnly
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                entries = try reader.structures()
                validateOnly = try reader.bool()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(entries)
                writer.bool(validateOnly)
                writer.taggedFields(0)
            }

            package struct Entry: KafkaStruct {
                package var entity: [Component]
                package var operations: [Operation]

                package init(
                    entity: [Component] = [],
                    operations: [Operation] = []
                ) {
                    self.entity = entity
                    self.operations = operations
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    entity = try reader.structures()
                    operations = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.structures(entity)
                    writer.structures(operations)
                    writer.taggedFields(0)
                }

                package struct Component: KafkaStruct {
                    package var entityType: String
                    /// Null for the default entity.
                    package var entityName: String?

                    package init(
                        entityType: String = "",
                        entityName: String? = nil
                    ) {
                        self.entityType = entityType
                        self.entityName = entityName
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        entityType = try reader.string()
                        entityName = try reader.nullableString()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(entityType)
                        writer.nullableString(entityName)
                        writer.taggedFields(0)
                    }
                }

                package struct Operation: KafkaStruct {
                    package var key: String
                    package var value: Double
                    package var remove: Bool

                    package init(
                        key: String = "",
                        value: Double = 0,
                        remove: Bool = false
                    ) {
                        self.key = key
                        self.value = value
                        self.remove = remove
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        key = try reader.string()
                        value = try reader.double()
                        remove = try reader.bool()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(key)
                        writer.double(value)
                        writer.bool(remove)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var entries: [Entry]

            package init(
                throttleMilliseconds: Int32 = 0,
                entries: [Entry] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.entries = entries
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                entries = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(entries)
                writer.taggedFields(0)
            }

            package struct Entry: KafkaStruct {
                package var error: ErrorCode?
                package var errorMessage: String?
                package var entity: [Component]

                package init(
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    entity: [Component] = []
                ) {
                    self.error = error
                    self.errorMessage = errorMessage
                    self.entity = entity
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    entity = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.structures(entity)
                    writer.taggedFields(0)
                }

                package struct Component: KafkaStruct {
                    package var entityType: String
                    package var entityName: String?

                    package init(
                        entityType: String = "",
                        entityName: String? = nil
                    ) {
                        self.entityType = entityType
                        self.entityName = entityName
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        entityType = try reader.string()
                        entityName = try reader.nullableString()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(entityType)
                        writer.nullableString(entityName)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
