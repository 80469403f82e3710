// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the quotas of the entities that match a filter (KIP-546).
    package enum DescribeClientQuotas: KafkaAPI {
        package static let key: Int16 = 48
        package static let versions: ClosedRange<Int16> = 0...1
        package static let firstFlexibleVersion: Int16 = 1

        package struct Request: KafkaStruct {
            package var components: [Component]
            /// Excludes entities that have a type which no component names.
            package var strict: Bool

            package init(
                components: [Component] = [],
                strict: Bool = false
            ) {
                self.components = components
                self.strict = strict
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                components = try reader.structures()
                strict = try reader.bool()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(components)
                writer.bool(strict)
                writer.taggedFields(0)
            }

            package struct Component: KafkaStruct {
                package var entityType: String
                /// 0 for the name in `match`, 1 for the default entity, 2 for any.
                package var matchType: Int8
                package var match: String?

                package init(
                    entityType: String = "",
                    matchType: Int8 = 0,
                    match: String? = nil
                ) {
                    self.entityType = entityType
                    self.matchType = matchType
                    self.match = match
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    entityType = try reader.string()
                    matchType = try reader.integer()
                    match = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(entityType)
                    writer.integer(matchType)
                    writer.nullableString(match)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var entries: [Entry]?

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                entries: [Entry]? = nil
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.entries = entries
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                entries = try reader.nullableStructures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                writer.nullableStructures(entries)
                writer.taggedFields(0)
            }

            package struct Entry: KafkaStruct {
                package var entity: [Component]
                package var values: [Value]

                package init(
                    entity: [Component] = [],
                    values: [Value] = []
                ) {
                    self.entity = entity
                    self.values = values
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    entity = try reader.structures()
                    values = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.structures(entity)
                    writer.structures(values)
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

                package struct Value: KafkaStruct {
                    package var key: String
                    package var value: Double

                    package init(
                        key: String = "",
                        value: Double = 0
                    ) {
                        self.key = key
                        self.value = value
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        key = try reader.string()
                        value = try reader.double()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(key)
                        writer.double(value)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
