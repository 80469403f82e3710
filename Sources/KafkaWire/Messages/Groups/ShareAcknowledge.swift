// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Acknowledges records that a share consumer has acquired.
    package enum ShareAcknowledge: KafkaAPI {
        package static let key: Int16 = 79
        package static let versions: ClosedRange<Int16> = 1...2
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var groupID: String?
            package var memberID: String?
            package var sessionEpoch: Int32
            package var isRenewal: Bool
            package var topics: [Topic]

            package init(
                groupID: String? = nil,
                memberID: String? = nil,
                sessionEpoch: Int32 = 0,
                isRenewal: Bool = false,
                topics: [Topic] = []
            ) {
                self.groupID = groupID
                self.memberID = memberID
                self.sessionEpoch = sessionEpoch
                self.isRenewal = isRenewal
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.nullableString()
                memberID = try reader.nullableString()
                sessionEpoch = try reader.integer()
                if version >= 2 { isRenewal = try reader.bool() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.nullableString(groupID)
                writer.nullableString(memberID)
                writer.integer(sessionEpoch)
                if version >= 2 { writer.bool(isRenewal) }
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var topicID: UniqueID
                package var partitions: [Partition]

                package init(
                    topicID: UniqueID = .zero,
                    partitions: [Partition] = []
                ) {
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    topicID = try reader.id()
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.id(topicID)
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var acknowledgements: [Acknowledgement]

                    package init(
                        partition: Int32 = 0,
                        acknowledgements: [Acknowledgement] = []
                    ) {
                        self.partition = partition
                        self.acknowledgements = acknowledgements
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        acknowledgements = try reader.structures()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.structures(acknowledgements)
                        writer.taggedFields(0)
                    }

                    package struct Acknowledgement: KafkaStruct {
                        package var firstOffset: Int64
                        package var lastOffset: Int64
                        package var types: [Int8]

                        package init(
                            firstOffset: Int64 = 0,
                            lastOffset: Int64 = 0,
                            types: [Int8] = []
                        ) {
                            self.firstOffset = firstOffset
                            self.lastOffset = lastOffset
                            self.types = types
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            firstOffset = try reader.integer()
                            lastOffset = try reader.integer()
                            types = try reader.integers()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(firstOffset)
                            writer.integer(lastOffset)
                            writer.integers(types)
                            writer.taggedFields(0)
                        }
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var lockMilliseconds: Int32
            package var topics: [Topic]
            package var nodeEndpoints: [Endpoint]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                lockMilliseconds: Int32 = 0,
                topics: [Topic] = [],
                nodeEndpoints: [Endpoint] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.lockMilliseconds = lockMilliseconds
                self.topics = topics
                self.nodeEndpoints = nodeEndpoints
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                if version >= 2 { lockMilliseconds = try reader.integer() }
                topics = try reader.structures()
                nodeEndpoints = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                if version >= 2 { writer.integer(lockMilliseconds) }
                writer.structures(topics)
                writer.structures(nodeEndpoints)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var topicID: UniqueID
                package var partitions: [Partition]

                package init(
                    topicID: UniqueID = .zero,
                    partitions: [Partition] = []
                ) {
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    topicID = try reader.id()
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.id(topicID)
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var error: ErrorCode?
                    package var errorMessage: String?
                    package var currentLeader: Leader

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        errorMessage: String? = nil,
                        currentLeader: Leader = Leader()
                    ) {
                        self.partition = partition
                        self.error = error
                        self.errorMessage = errorMessage
                        self.currentLeader = currentLeader
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        errorMessage = try reader.nullableString()
                        currentLeader = try reader.structure()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.error(error)
                        writer.errorMessage(errorMessage)
                        writer.structure(currentLeader)
                        writer.taggedFields(0)
                    }

                    package struct Leader: KafkaStruct {
                        package var leaderID: Int32
                        package var leaderEpoch: Int32

                        package init(
                            leaderID: Int32 = -1,
                            leaderEpoch: Int32 = -1
                        ) {
                            self.leaderID = leaderID
                            self.leaderEpoch = leaderEpoch
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            leaderID = try reader.integer()
                            leaderEpoch = try reader.integer()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(leaderID)
                            writer.integer(leaderEpoch)
                            writer.taggedFields(0)
                        }
                    }
                }
            }

            package struct Endpoint: KafkaStruct {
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
                    self.init()
                    nodeID = try reader.integer()
                    host = try reader.string()
                    port = try reader.integer()
                    rack = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.integer(nodeID)
                    writer.string(host)
                    writer.integer(port)
                    writer.nullableString(rack)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
