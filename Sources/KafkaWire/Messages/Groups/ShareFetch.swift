// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Acknowledges earlier records and acquires new ones for a share consumer.
    package enum ShareFetch: KafkaAPI {
        package static let key: Int16 = 78
        package static let versions: ClosedRange<Int16> = 1...2
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var groupID: String?
            package var memberID: String?
            /// 0 opens a session, -1 closes it.
            package var sessionEpoch: Int32
            package var maxWaitMilliseconds: Int32
            package var minBytes: Int32
            package var maxBytes: Int32
            package var maxRecords: Int32
            package var batchSize: Int32
            package var acquireMode: Int8
            package var isRenewal: Bool
            package var topics: [Topic]
            package var forgottenTopics: [ForgottenTopic]

            package init(
                groupID: String? = nil,
                memberID: String? = nil,
                sessionEpoch: Int32 = 0,
                maxWaitMilliseconds: Int32 = 0,
                minBytes: Int32 = 0,
                maxBytes: Int32 = 0,
                maxRecords: Int32 = 0,
                batchSize: Int32 = 0,
                acquireMode: Int8 = 0,
                isRenewal: Bool = false,
                topics: [Topic] = [],
                forgottenTopics: [ForgottenTopic] = []
            ) {
                self.groupID = groupID
                self.memberID = memberID
                self.sessionEpoch = sessionEpoch
                self.maxWaitMilliseconds = maxWaitMilliseconds
                self.minBytes = minBytes
                self.maxBytes = maxBytes
                self.maxRecords = maxRecords
                self.batchSize = batchSize
                self.acquireMode = acquireMode
                self.isRenewal = isRenewal
                self.topics = topics
                self.forgottenTopics = forgottenTopics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                groupID = try reader.nullableString()
                memberID = try reader.nullableString()
                sessionEpoch = try reader.integer()
                maxWaitMilliseconds = try reader.integer()
                minBytes = try reader.integer()
                maxBytes = try reader.integer()
                maxRecords = try reader.integer()
                batchSize = try reader.integer()
                if version >= 2 { acquireMode = try reader.integer() }
                if version >= 2 { isRenewal = try reader.bool() }
                topics = try reader.structures()
                forgottenTopics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.nullableString(groupID)
                writer.nullableString(memberID)
                writer.integer(sessionEpoch)
                writer.integer(maxWaitMilliseconds)
                writer.integer(minBytes)
                writer.integer(maxBytes)
                writer.integer(maxRecords)
                writer.integer(batchSize)
                if version >= 2 { writer.integer(acquireMode) }
                if version >= 2 { writer.bool(isRenewal) }
                writer.structures(topics)
                writer.structures(forgottenTopics)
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
                        /// One for all offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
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

            package struct ForgottenTopic: KafkaStruct {
                package var topicID: UniqueID
                package var partitions: [Int32]

                package init(
                    topicID: UniqueID = .zero,
                    partitions: [Int32] = []
                ) {
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    topicID = try reader.id()
                    partitions = try reader.integers()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.id(topicID)
                    writer.integers(partitions)
                    writer.taggedFields(0)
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
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                lockMilliseconds = try reader.integer()
                topics = try reader.structures()
                nodeEndpoints = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                writer.integer(lockMilliseconds)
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
                    package var acknowledgeError: ErrorCode?
                    package var acknowledgeErrorMessage: String?
                    package var currentLeader: Leader
                    package var records: ByteBuffer?
                    package var acquired: [Acquired]

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        errorMessage: String? = nil,
                        acknowledgeError: ErrorCode? = nil,
                        acknowledgeErrorMessage: String? = nil,
                        currentLeader: Leader = Leader(),
                        records: ByteBuffer? = nil,
                        acquired: [Acquired] = []
                    ) {
                        self.partition = partition
                        self.error = error
                        self.errorMessage = errorMessage
                        self.acknowledgeError = acknowledgeError
                        self.acknowledgeErrorMessage = acknowledgeErrorMessage
                        self.currentLeader = currentLeader
                        self.records = records
                        self.acquired = acquired
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        errorMessage = try reader.nullableString()
                        acknowledgeError = try reader.error()
                        acknowledgeErrorMessage = try reader.nullableString()
                        currentLeader = try reader.structure()
                        records = try reader.nullableRecords()
                        acquired = try reader.structures()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.error(error)
                        writer.errorMessage(errorMessage)
                        writer.error(acknowledgeError)
                        writer.errorMessage(acknowledgeErrorMessage)
                        writer.structure(currentLeader)
                        writer.nullableRecords(records)
                        writer.structures(acquired)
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

                    package struct Acquired: KafkaStruct {
                        package var firstOffset: Int64
                        package var lastOffset: Int64
                        package var deliveryCount: Int16

                        package init(
                            firstOffset: Int64 = 0,
                            lastOffset: Int64 = 0,
                            deliveryCount: Int16 = 0
                        ) {
                            self.firstOffset = firstOffset
                            self.lastOffset = lastOffset
                            self.deliveryCount = deliveryCount
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            firstOffset = try reader.integer()
                            lastOffset = try reader.integer()
                            deliveryCount = try reader.integer()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(firstOffset)
                            writer.integer(lastOffset)
                            writer.integer(deliveryCount)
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
