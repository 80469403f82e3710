// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Creates topics.
    package enum CreateTopics: KafkaAPI {
        package static let key: Int16 = 19
        package static let versions: ClosedRange<Int16> = 0...7
        package static let firstFlexibleVersion: Int16 = 5

        package struct Request: KafkaStruct {
            package var topics: [Topic]
            package var timeoutMilliseconds: Int32
            package var validateOnly: Bool

            package init(
                topics: [Topic] = [],
                timeoutMilliseconds: Int32 = 60000,
                validateOnly: Bool = false
            ) {
                self.topics = topics
                self.timeoutMilliseconds = timeoutMilliseconds
                self.validateOnly = validateOnly
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                topics = try reader.structures()
                timeoutMilliseconds = try reader.integer()
                if version >= 1 { validateOnly = try reader.bool() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.structures(topics)
                writer.integer(timeoutMilliseconds)
                if version >= 1 { writer.bool(validateOnly) }
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                /// -1 selects the cluster's default, as it does for the replication factor.
                package var partitionCount: Int32
                package var replicationFactor: Int16
                package var assignments: [Assignment]
                package var configs: [Config]

                package init(
                    name: String = "",
                    partitionCount: Int32 = 0,
                    replicationFactor: Int16 = 0,
                    assignments: [Assignment] = [],
                    configs: [Config] = []
                ) {
                    self.name = name
                    self.partitionCount = partitionCount
                    self.replicationFactor = replicationFactor
                    self.assignments = assignments
                    self.configs = configs
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    partitionCount = try reader.integer()
                    replicationFactor = try reader.integer()
                    assignments = try reader.structures()
                    configs = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(partitionCount)
                    writer.integer(replicationFactor)
                    writer.structures(assignments)
                    writer.structures(configs)
                    writer.taggedFields(0)
                }

                package struct Assignment: KafkaStruct {
                    package var partition: Int32
                    package var brokerIDs: [Int32]

                    package init(
                        partition: Int32 = 0,
                        brokerIDs: [Int32] = []
                    ) {
                        self.partition = partition
                        self.brokerIDs = brokerIDs
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        brokerIDs = try reader.integers()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.integers(brokerIDs)
                        writer.taggedFields(0)
                    }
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
            package var topics: [Topic]

            package init(
                throttleMilliseconds: Int32 = 0,
                topics: [Topic] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 2 { throttleMilliseconds = try reader.integer() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 2 { writer.integer(throttleMilliseconds) }
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var topicID: UniqueID
                package var error: ErrorCode?
                package var errorMessage: String?
                package var configError: ErrorCode?
                package var partitionCount: Int32
                package var replicationFactor: Int16
                package var configs: [Config]?

                package init(
                    name: String = "",
                    topicID: UniqueID = .zero,
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    configError: ErrorCode? = nil,
                    partitionCount: Int32 = -1,
                    replicationFactor: Int16 = -1,
                    configs: [Config]? = nil
                ) {
                    self.name = name
                    self.topicID = topicID
                    self.error = error
                    self.errorMessage = errorMessage
                    self.configError = configError
                    self.partitionCount = partitionCount
                    self.replicationFactor = replicationFactor
                    self.configs = configs
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    name = try reader.string()
                    if version >= 7 { topicID = try reader.id() }
                    error = try reader.error()
                    if version >= 1 { errorMessage = try reader.nullableString() }
                    if version >= 5 { partitionCount = try reader.integer() }
                    if version >= 5 { replicationFactor = try reader.integer() }
                    if version >= 5 { configs = try reader.nullableStructures() }
                    var tags = try reader.taggedFields()
                    while let tag = try reader.next(&tags) {
                        switch tag {
                        case 0 where version >= 5: configError = try reader.error()
                        default: break
                        }
                    }
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.string(name)
                    if version >= 7 { writer.id(topicID) }
                    writer.error(error)
                    if version >= 1 { writer.errorMessage(errorMessage) }
                    if version >= 5 { writer.integer(partitionCount) }
                    if version >= 5 { writer.integer(replicationFactor) }
                    if version >= 5 { writer.nullableStructures(configs) }
                    let hasConfigError = version >= 5 && configError != nil
                    writer.taggedFields((hasConfigError ? 1 : 0))
                    if hasConfigError {
                        let start = writer.beginTaggedField(0)
                        writer.error(configError)
                        writer.endTaggedField(start)
                    }
                }

                package struct Config: KafkaStruct {
                    package var name: String
                    package var value: String?
                    package var readOnly: Bool
                    package var configSource: Int8
                    package var isSensitive: Bool

                    package init(
                        name: String = "",
                        value: String? = nil,
                        readOnly: Bool = false,
                        configSource: Int8 = -1,
                        isSensitive: Bool = false
                    ) {
                        self.name = name
                        self.value = value
                        self.readOnly = readOnly
                        self.configSource = configSource
                        self.isSensitive = isSensitive
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        name = try reader.string()
                        value = try reader.nullableString()
                        readOnly = try reader.bool()
                        configSource = try reader.integer()
                        isSensitive = try reader.bool()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(name)
                        writer.nullableString(value)
                        writer.bool(readOnly)
                        writer.integer(configSource)
                        writer.bool(isSensitive)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
