// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the brokers, and the partitions and leaders of topics.
    package enum Metadata: KafkaAPI {
        package static let key: Int16 = 3
        package static let versions: ClosedRange<Int16> = 0...13
        package static let firstFlexibleVersion: Int16 = 9

        package struct Request: KafkaStruct {
            /// Null requests all topics, as does an empty array in version 0.
            package var topics: [Topic]?
            package var allowAutoTopicCreation: Bool
            package var includeClusterAuthorizedOperations: Bool
            package var includeTopicAuthorizedOperations: Bool

            package init(
                topics: [Topic]? = nil,
                allowAutoTopicCreation: Bool = true,
                includeClusterAuthorizedOperations: Bool = false,
                includeTopicAuthorizedOperations: Bool = false
            ) {
                self.topics = topics
                self.allowAutoTopicCreation = allowAutoTopicCreation
                self.includeClusterAuthorizedOperations = includeClusterAuthorizedOperations
                self.includeTopicAuthorizedOperations = includeTopicAuthorizedOperations
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                topics = try reader.nullableStructures()
                if version >= 4 { allowAutoTopicCreation = try reader.bool() }
                if version >= 8 && version <= 10 { includeClusterAuthorizedOperations = try reader.bool() }
                if version >= 8 { includeTopicAuthorizedOperations = try reader.bool() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.nullableStructures(version >= 1 ? topics : topics ?? [])
                if version >= 4 { writer.bool(allowAutoTopicCreation) }
                if version >= 8 && version <= 10 { writer.bool(includeClusterAuthorizedOperations) }
                if version >= 8 { writer.bool(includeTopicAuthorizedOperations) }
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var topicID: UniqueID
                package var name: String?

                package init(
                    topicID: UniqueID = .zero,
                    name: String? = nil
                ) {
                    self.topicID = topicID
                    self.name = name
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    if version >= 10 { topicID = try reader.id() }
                    name = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    if version >= 10 { writer.id(topicID) }
                    writer.nullableString(version >= 10 ? name : name ?? "")
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var brokers: [Broker]
            package var clusterID: String?
            package var controllerID: Int32
            package var topics: [Topic]
            package var clusterAuthorizedOperations: Int32
            package var error: ErrorCode?

            package init(
                throttleMilliseconds: Int32 = 0,
                brokers: [Broker] = [],
                clusterID: String? = nil,
                controllerID: Int32 = -1,
                topics: [Topic] = [],
                clusterAuthorizedOperations: Int32 = .min,
                error: ErrorCode? = nil
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.brokers = brokers
                self.clusterID = clusterID
                self.controllerID = controllerID
                self.topics = topics
                self.clusterAuthorizedOperations = clusterAuthorizedOperations
                self.error = error
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 3 { throttleMilliseconds = try reader.integer() }
                brokers = try reader.structures()
                if version >= 2 { clusterID = try reader.nullableString() }
                if version >= 1 { controllerID = try reader.integer() }
                topics = try reader.structures()
                if version >= 8 && version <= 10 { clusterAuthorizedOperations = try reader.integer() }
                if version >= 13 { error = try reader.error() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 3 { writer.integer(throttleMilliseconds) }
                writer.structures(brokers)
                if version >= 2 { writer.nullableString(clusterID) }
                if version >= 1 { writer.integer(controllerID) }
                writer.structures(topics)
                if version >= 8 && version <= 10 { writer.integer(clusterAuthorizedOperations) }
                if version >= 13 { writer.error(error) }
                writer.taggedFields(0)
            }

            package struct Broker: KafkaStruct {
                package var nodeID: Int32
                package var host: String
                package var port: Int32
                package var rack: String?

                package init(
                    nodeID: Int32 = 0,
                    host: String = "",
                    port: Int32 = 0,
                    rack: String? = nil
                ) {
                    self.nodeID = nodeID
                    self.host = host
                    self.port = port
                    self.rack = rack
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    nodeID = try reader.integer()
                    host = try reader.string()
                    port = try reader.integer()
                    if version >= 1 { rack = try reader.nullableString() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.integer(nodeID)
                    writer.string(host)
                    writer.integer(port)
                    if version >= 1 { writer.nullableString(rack) }
                    writer.taggedFields(0)
                }
            }

            package struct Topic: KafkaStruct {
                package var error: ErrorCode?
                package var name: String?
                package var topicID: UniqueID
                package var isInternal: Bool
                package var partitions: [Partition]
                /// A bit set of the ACL operations that the client may perform; the default if not requested.
                package var topicAuthorizedOperations: Int32

                package init(
                    error: ErrorCode? = nil,
                    name: String? = nil,
                    topicID: UniqueID = .zero,
                    isInternal: Bool = false,
                    partitions: [Partition] = [],
                    topicAuthorizedOperations: Int32 = .min
                ) {
                    self.error = error
                    self.name = name
                    self.topicID = topicID
                    self.isInternal = isInternal
                    self.partitions = partitions
                    self.topicAuthorizedOperations = topicAuthorizedOperations
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    error = try reader.error()
                    name = try reader.nullableString()
                    if version >= 10 { topicID = try reader.id() }
                    if version >= 1 { isInternal = try reader.bool() }
                    partitions = try reader.structures()
                    if version >= 8 { topicAuthorizedOperations = try reader.integer() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.error(error)
                    writer.nullableString(version >= 12 ? name : name ?? "")
                    if version >= 10 { writer.id(topicID) }
                    if version >= 1 { writer.bool(isInternal) }
                    writer.structures(partitions)
                    if version >= 8 { writer.integer(topicAuthorizedOperations) }
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var error: ErrorCode?
                    package var partition: Int32
                    package var leaderID: Int32
                    package var leaderEpoch: Int32
                    package var replicas: [Int32]
                    package var inSyncReplicas: [Int32]
                    package var offlineReplicas: [Int32]

                    package init(
                        error: ErrorCode? = nil,
                        partition: Int32 = 0,
                        leaderID: Int32 = 0,
                        leaderEpoch: Int32 = -1,
                        replicas: [Int32] = [],
                        inSyncReplicas: [Int32] = [],
                        offlineReplicas: [Int32] = []
                    ) {
                        self.error = error
                        self.partition = partition
                        self.leaderID = leaderID
                        self.leaderEpoch = leaderEpoch
                        self.replicas = replicas
                        self.inSyncReplicas = inSyncReplicas
                        self.offlineReplicas = offlineReplicas
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        error = try reader.error()
                        partition = try reader.integer()
                        leaderID = try reader.integer()
                        if version >= 7 { leaderEpoch = try reader.integer() }
                        replicas = try reader.integers()
                        inSyncReplicas = try reader.integers()
                        if version >= 5 { offlineReplicas = try reader.integers() }
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.error(error)
                        writer.integer(partition)
                        writer.integer(leaderID)
                        if version >= 7 { writer.integer(leaderEpoch) }
                        writer.integers(replicas)
                        writer.integers(inSyncReplicas)
                        if version >= 5 { writer.integers(offlineReplicas) }
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
