// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Describes the metadata quorum and the progress of its replicas.
    package enum DescribeQuorum: KafkaAPI {
        package static let key: Int16 = 55
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var topics: [Topic]

            package init(
                topics: [Topic] = []
            ) {
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.topicName()
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.topicName(name)
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32

                    package init(
                        partition: Int32 = 0
                    ) {
                        self.partition = partition
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var error: ErrorCode?
            package var errorMessage: String?
            package var topics: [Topic]
            package var nodes: [Node]

            package init(
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                topics: [Topic] = [],
                nodes: [Node] = []
            ) {
                self.error = error
                self.errorMessage = errorMessage
                self.topics = topics
                self.nodes = nodes
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                error = try reader.error()
                if version >= 2 { errorMessage = try reader.nullableString() }
                topics = try reader.structures()
                if version >= 2 { nodes = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.error(error)
                if version >= 2 { writer.errorMessage(errorMessage) }
                writer.structures(topics)
                if version >= 2 { writer.structures(nodes) }
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.topicName()
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.topicName(name)
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var error: ErrorCode?
                    package var errorMessage: String?
                    package var leaderID: Int32
                    package var leaderEpoch: Int32
                    package var highWatermark: Int64
                    package var currentVoters: [Replica]
                    package var observers: [Replica]

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        errorMessage: String? = nil,
                        leaderID: Int32 = 0,
                        leaderEpoch: Int32 = 0,
                        highWatermark: Int64 = 0,
                        currentVoters: [Replica] = [],
                        observers: [Replica] = []
                    ) {
                        self.partition = partition
                        self.error = error
                        self.errorMessage = errorMessage
                        self.leaderID = leaderID
                        self.leaderEpoch = leaderEpoch
                        self.highWatermark = highWatermark
                        self.currentVoters = currentVoters
                        self.observers = observers
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        if version >= 2 { errorMessage = try reader.nullableString() }
                        leaderID = try reader.integer()
                        leaderEpoch = try reader.integer()
                        highWatermark = try reader.integer()
                        currentVoters = try reader.structures()
                        observers = try reader.structures()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        writer.error(error)
                        if version >= 2 { writer.errorMessage(errorMessage) }
                        writer.integer(leaderID)
                        writer.integer(leaderEpoch)
                        writer.integer(highWatermark)
                        writer.structures(currentVoters)
                        writer.structures(observers)
                        writer.taggedFields(0)
                    }

                    package struct Replica: KafkaStruct {
                        package var replicaID: Int32
                        package var replicaDirectoryID: UniqueID
                        package var logEndOffset: Int64
                        package var lastFetchTimestamp: Int64
                        package var lastCaughtUpTimestamp: Int64

                        package init(
                            replicaID: Int32 = 0,
                            replicaDirectoryID: UniqueID = .zero,
                            logEndOffset: Int64 = 0,
                            lastFetchTimestamp: Int64 = -1,
                            lastCaughtUpTimestamp: Int64 = -1
                        ) {
                            self.replicaID = replicaID
                            self.replicaDirectoryID = replicaDirectoryID
                            self.logEndOffset = logEndOffset
                            self.lastFetchTimestamp = lastFetchTimestamp
                            self.lastCaughtUpTimestamp = lastCaughtUpTimestamp
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            let version = reader.version
                            self.init()
                            replicaID = try reader.integer()
                            if version >= 2 { replicaDirectoryID = try reader.id() }
                            logEndOffset = try reader.integer()
                            if version >= 1 { lastFetchTimestamp = try reader.integer() }
                            if version >= 1 { lastCaughtUpTimestamp = try reader.integer() }
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            let version = writer.version
                            writer.integer(replicaID)
                            if version >= 2 { writer.id(replicaDirectoryID) }
                            writer.integer(logEndOffset)
                            if version >= 1 { writer.integer(lastFetchTimestamp) }
                            if version >= 1 { writer.integer(lastCaughtUpTimestamp) }
                            writer.taggedFields(0)
                        }
                    }
                }
            }

            package struct Node: KafkaStruct {
                package var nodeID: Int32
                package var listeners: [Listener]

                package init(
                    nodeID: Int32 = 0,
                    listeners: [Listener] = []
                ) {
                    self.nodeID = nodeID
                    self.listeners = listeners
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    nodeID = try reader.integer()
                    listeners = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.integer(nodeID)
                    writer.structures(listeners)
                    writer.taggedFields(0)
                }

                package struct Listener: KafkaStruct {
                    package var name: String
                    package var host: String
                    package var port: UInt16

                    package init(
                        name: String = "",
                        host: String = "",
                        port: UInt16 = 0
                    ) {
                        self.name = name
                        self.host = host
                        self.port = port
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        name = try reader.string()
                        host = try reader.string()
                        port = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(name)
                        writer.string(host)
                        writer.integer(port)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
