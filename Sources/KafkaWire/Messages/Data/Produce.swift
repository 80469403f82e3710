// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Appends record batches to partitions.
    package enum Produce: KafkaAPI {
        package static let key: Int16 = 0
        package static let versions: ClosedRange<Int16> = 3...13
        package static let firstFlexibleVersion: Int16 = 9

        package struct Request: KafkaStruct {
            package var transactionalID: String?
            /// 0, 1, or -1 for all; with 0 there is no response.
            package var acks: Int16
            package var timeoutMilliseconds: Int32
            package var topics: [Topic]

            package init(
                transactionalID: String? = nil,
                acks: Int16 = 0,
                timeoutMilliseconds: Int32 = 0,
                topics: [Topic] = []
            ) {
                self.transactionalID = transactionalID
                self.acks = acks
                self.timeoutMilliseconds = timeoutMilliseconds
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                transactionalID = try reader.nullableString()
                acks = try reader.integer()
                timeoutMilliseconds = try reader.integer()
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.nullableString(transactionalID)
                writer.integer(acks)
                writer.integer(timeoutMilliseconds)
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var topicID: UniqueID
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    topicID: UniqueID = .zero,
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    if version <= 12 { name = try reader.topicName() }
                    if version >= 13 { topicID = try reader.id() }
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    if version <= 12 { writer.topicName(name) }
                    if version >= 13 { writer.id(topicID) }
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var records: ByteBuffer?

                    package init(
                        partition: Int32 = 0,
                        records: ByteBuffer? = nil
                    ) {
                        self.partition = partition
                        self.records = records
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        records = try reader.nullableRecords()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.nullableRecords(records)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var topics: [Topic]
            package var throttleMilliseconds: Int32
            package var nodeEndpoints: [Endpoint]

            package init(
                topics: [Topic] = [],
                throttleMilliseconds: Int32 = 0,
                nodeEndpoints: [Endpoint] = []
            ) {
                self.topics = topics
                self.throttleMilliseconds = throttleMilliseconds
                self.nodeEndpoints = nodeEndpoints
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                topics = try reader.structures()
                throttleMilliseconds = try reader.integer()
                var tags = try reader.taggedFields()
                while let tag = try reader.next(&tags) {
                    switch tag {
                    case 0 where version >= 10: nodeEndpoints = try reader.structures()
                    default: break
                    }
                }
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.structures(topics)
                writer.integer(throttleMilliseconds)
                let hasNodeEndpoints = version >= 10 && !nodeEndpoints.isEmpty
                writer.taggedFields((hasNodeEndpoints ? 1 : 0))
                if hasNodeEndpoints {
                    let start = writer.beginTaggedField(0)
                    writer.structures(nodeEndpoints)
                    writer.endTaggedField(start)
                }
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var topicID: UniqueID
                package var partitions: [Partition]

                package init(
                    name: String = "",
                    topicID: UniqueID = .zero,
                    partitions: [Partition] = []
                ) {
                    self.name = name
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    if version <= 12 { name = try reader.topicName() }
                    if version >= 13 { topicID = try reader.id() }
                    partitions = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    if version <= 12 { writer.topicName(name) }
                    if version >= 13 { writer.id(topicID) }
                    writer.structures(partitions)
                    writer.taggedFields(0)
                }

                package struct Partition: KafkaStruct {
                    package var partition: Int32
                    package var error: ErrorCode?
                    package var baseOffset: Int64
                    /// Milliseconds since the Unix epoch if the topic uses `LogAppendTime`, otherwise -1.
                    package var logAppendTime: Int64
                    package var logStartOffset: Int64
                    /// The records that caused the batch to be rejected.
                    package var recordErrors: [RecordError]
                    package var errorMessage: String?
                    /// The leader hint after a leader change (KIP-951), whose address is in `nodeEndpoints`.
                    package var currentLeader: Leader

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        baseOffset: Int64 = 0,
                        logAppendTime: Int64 = -1,
                        logStartOffset: Int64 = -1,
                        recordErrors: [RecordError] = [],
                        errorMessage: String? = nil,
                        currentLeader: Leader = Leader()
                    ) {
                        self.partition = partition
                        self.error = error
                        self.baseOffset = baseOffset
                        self.logAppendTime = logAppendTime
                        self.logStartOffset = logStartOffset
                        self.recordErrors = recordErrors
                        self.errorMessage = errorMessage
                        self.currentLeader = currentLeader
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        baseOffset = try reader.integer()
                        logAppendTime = try reader.integer()
                        if version >= 5 { logStartOffset = try reader.integer() }
                        if version >= 8 { recordErrors = try reader.structures() }
                        if version >= 8 { errorMessage = try reader.nullableString() }
                        var tags = try reader.taggedFields()
                        while let tag = try reader.next(&tags) {
                            switch tag {
                            case 0 where version >= 10: currentLeader = try reader.structure()
                            default: break
                            }
                        }
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        writer.error(error)
                        writer.integer(baseOffset)
                        writer.integer(logAppendTime)
                        if version >= 5 { writer.integer(logStartOffset) }
                        if version >= 8 { writer.structures(recordErrors) }
                        if version >= 8 { writer.errorMessage(errorMessage) }
                        let hasCurrentLeader = version >= 10 && currentLeader != Leader()
                        writer.taggedFields((hasCurrentLeader ? 1 : 0))
                        if hasCurrentLeader {
                            let start = writer.beginTaggedField(0)
                            writer.structure(currentLeader)
                            writer.endTaggedField(start)
                        }
                    }

                    package struct RecordError: KafkaStruct {
                        package var batchIndex: Int32
                        package var errorMessage: String?

                        package init(
                            batchIndex: Int32 = 0,
                            errorMessage: String? = nil
                        ) {
                            self.batchIndex = batchIndex
                            self.errorMessage = errorMessage
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            batchIndex = try reader.integer()
                            errorMessage = try reader.nullableString()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(batchIndex)
                            writer.errorMessage(errorMessage)
                            writer.taggedFields(0)
                        }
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
