// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the configs of topics and brokers.
    package enum DescribeConfigs: KafkaAPI {
        package static let key: Int16 = 32
        package static let versions: ClosedRange<Int16> = 0...4
        package static let firstFlexibleVersion: Int16 = 4

        package struct Request: KafkaStruct {
            package var resources: [Resource]
            package var includeSynonyms: Bool
            package var includeDocumentation: Bool

            package init(
                resources: [Resource] = [],
                includeSynonyms: Bool = false,
                includeDocumentation: Bool = false
            ) {
                self.resources = resources
                self.includeSynonyms = includeSynonyms
                self.includeDocumentation = includeDocumentation
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                resources = try reader.structures()
                if version >= 1 { includeSynonyms = try reader.bool() }
                if version >= 3 { includeDocumentation = try reader.bool() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.structures(resources)
                if version >= 1 { writer.bool(includeSynonyms) }
                if version >= 3 { writer.bool(includeDocumentation) }
                writer.taggedFields(0)
            }

            package struct Resource: KafkaStruct {
                package var resourceType: Int8
                package var resourceName: String
                package var configurationKeys: [String]?

                package init(
                    resourceType: Int8 = 0,
                    resourceName: String = "",
                    configurationKeys: [String]? = nil
                ) {
                    self.resourceType = resourceType
                    self.resourceName = resourceName
                    self.configurationKeys = configurationKeys
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    resourceType = try reader.integer()
                    resourceName = try reader.string()
                    configurationKeys = try reader.nullableStrings()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.integer(resourceType)
                    writer.string(resourceName)
                    writer.nullableStrings(configurationKeys)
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
                package var resourceType: Int8
                package var resourceName: String
                package var configs: [Config]

                package init(
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    resourceType: Int8 = 0,
                    resourceName: String = "",
                    configs: [Config] = []
                ) {
                    self.error = error
                    self.errorMessage = errorMessage
                    self.resourceType = resourceType
                    self.resourceName = resourceName
                    self.configs = configs
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    resourceType = try reader.integer()
                    resourceName = try reader.string()
                    configs = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.integer(resourceType)
                    writer.string(resourceName)
                    writer.structures(configs)
                    writer.taggedFields(0)
                }

                package struct Config: KafkaStruct {
                    package var name: String
                    package var value: String?
                    package var readOnly: Bool
                    package var isDefault: Bool
                    package var configSource: Int8
                    package var isSensitive: Bool
                    package var synonyms: [Synonym]
                    package var configType: Int8
                    package var documentation: String?

                    package init(
                        name: String = "",
                        value: String? = nil,
                        readOnly: Bool = false,
                        isDefault: Bool = false,
                        configSource: Int8 = -1,
                        isSensitive: Bool = false,
                        synonyms: [Synonym] = [],
                        configType: Int8 = 0,
                        documentation: String? = nil
                    ) {
                        self.name = name
                        self.value = value
                        self.readOnly = readOnly
                        self.isDefault = isDefault
                        self.configSource = configSource
                        self.isSensitive = isSensitive
                        self.synonyms = synonyms
                        self.configType = configType
                        self.documentation = documentation
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        name = try reader.string()
                        value = try reader.nullableString()
                        readOnly = try reader.bool()
                        if version <= 0 { isDefault = try reader.bool() }
                        if version >= 1 { configSource = try reader.integer() }
                        isSensitive = try reader.bool()
                        if version >= 1 { synonyms = try reader.structures() }
                        if version >= 3 { configType = try reader.integer() }
                        if version >= 3 { documentation = try reader.nullableString() }
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.string(name)
                        writer.nullableString(value)
                        writer.bool(readOnly)
                        if version <= 0 { writer.bool(isDefault) }
                        if version >= 1 { writer.integer(configSource) }
                        writer.bool(isSensitive)
                        if version >= 1 { writer.structures(synonyms) }
                        if version >= 3 { writer.integer(configType) }
                        if version >= 3 { writer.nullableString(documentation) }
                        writer.taggedFields(0)
                    }

                    package struct Synonym: KafkaStruct {
                        package var name: String
                        package var value: String?
                        package var source: Int8

                        package init(
                            name: String = "",
                            value: String? = nil,
                            source: Int8 = 0
                        ) {
                            self.name = name
                            self.value = value
                            self.source = source
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            name = try reader.string()
                            value = try reader.nullableString()
                            source = try reader.integer()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.string(name)
                            writer.nullableString(value)
                            writer.integer(source)
                            writer.taggedFields(0)
                        }
                    }
                }
            }
        }
    }
}
