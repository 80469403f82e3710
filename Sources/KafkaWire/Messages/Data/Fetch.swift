// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials
package import NIOCore

extension Kafka {
    /// Fetches record batches from partitions, waiting for them if necessary.
    package enum Fetch: KafkaAPI {
        package static let key: Int16 = 1
        package static let versions: ClosedRange<Int16> = 4...17
        package static let firstFlexibleVersion: Int16 = 12

        package struct Request: KafkaStruct {
            package var replicaID: Int32
            package var maxWaitMilliseconds: Int32
            package var minBytes: Int32
            package var maxBytes: Int32
            /// 0 for read_uncommitted, 1 for read_committed.
            package var isolationLevel: Int8
            /// The incremental fetch session (KIP-227); 0 for none.
            package var sessionID: Int32
            package var sessionEpoch: Int32
            package var topics: [Topic]
            package var forgottenTopics: [ForgottenTopic]
            package var rackID: String

            package init(
                replicaID: Int32 = -1,
                maxWaitMilliseconds: Int32 = 0,
                minBytes: Int32 = 0,
                maxBytes: Int32 = .max,
                isolationLevel: Int8 = 0,
                sessionID: Int32 = 0,
                sessionEpoch: Int32 = -1,
                topics: [Topic] = [],
                forgottenTopics: [ForgottenTopic] = [],
                rackID: String = ""
            ) {
                self.replicaID = replicaID
                self.maxWaitMilliseconds = maxWaitMilliseconds
                self.minBytes = minBytes
                self.maxBytes = maxBytes
                self.isolationLevel = isolationLevel
                self.sessionID = sessionID
                self.sessionEpoch = sessionEpoch
                self.topics = topics
                self.forgottenTopics = forgottenTopics
                self.rackID = rackID
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version <= 14 { replicaID = try reader.integer() }
                maxWaitMilliseconds = try reader.integer()
                minBytes = try reader.integer()
                maxBytes = try reader.integer()
                isolationLevel = try reader.integer()
                if version >= 7 { sessionID = try reader.integer() }
                if version >= 7 { sessionEpoch = try reader.integer() }
                topics = try reader.structures()
                if version >= 7 { forgottenTopics = try reader.structures() }
                if version >= 11 { rackID = try reader.string() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version <= 14 { writer.integer(replicaID) }
                writer.integer(maxWaitMilliseconds)
                writer.integer(minBytes)
                writer.integer(maxBytes)
                writer.integer(isolationLevel)
                if version >= 7 { writer.integer(sessionID) }
                if version >= 7 { writer.integer(sessionEpoch) }
                writer.structures(topics)
                if version >= 7 { writer.structures(forgottenTopics) }
                if version >= 11 { writer.string(rackID) }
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
                    package var currentLeaderEpoch: Int32
                    package var fetchOffset: Int64
                    package var lastFetchedEpoch: Int32
                    package var logStartOffset: Int64
                    package var partitionMaxBytes: Int32

                    package init(
                        partition: Int32 = 0,
                        currentLeaderEpoch: Int32 = -1,
                        fetchOffset: Int64 = 0,
                        lastFetchedEpoch: Int32 = -1,
                        logStartOffset: Int64 = -1,
                        partitionMaxBytes: Int32 = 0
                    ) {
                        self.partition = partition
                        self.currentLeaderEpoch = currentLeaderEpoch
                        self.fetchOffset = fetchOffset
                        self.lastFetchedEpoch = lastFetchedEpoch
                        self.logStartOffset = logStartOffset
                        self.partitionMaxBytes = partitionMaxBytes
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        if version >= 9 { currentLeaderEpoch = try reader.integer() }
                        fetchOffset = try reader.integer()
                        if version >= 12 { lastFetchedEpoch = try reader.integer() }
                        if version >= 5 { logStartOffset = try reader.integer() }
                        partitionMaxBytes = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        if version >= 9 { writer.integer(currentLeaderEpoch) }
                        writer.integer(fetchOffset)
                        if version >= 12 { writer.integer(lastFetchedEpoch) }
                        if version >= 5 { writer.integer(logStartOffset) }
                        writer.integer(partitionMaxBytes)
                        writer.taggedFields(0)
                    }
                }
            }

            package struct ForgottenTopic: KafkaStruct {
                package var name: String
                package var topicID: UniqueID
                package var partitions: [Int32]

                package init(
                    name: String = "",
                    topicID: UniqueID = .zero,
                    partitions: [Int32] = []
                ) {
                    self.name = name
                    self.topicID = topicID
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    if version >= 7 && version <= 12 { name = try reader.topicName() }
                    if version >= 13 { topicID = try reader.id() }
                    partitions = try reader.integers()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    if version >= 7 && version <= 12 { writer.topicName(name) }
                    if version >= 13 { writer.id(topicID) }
                    writer.integers(partitions)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var sessionID: Int32
            package var topics: [Topic]
            package var nodeEndpoints: [Endpoint]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                sessionID: Int32 = 0,
                topics: [Topic] = [],
                nodeEndpoints: [Endpoint] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.sessionID = sessionID
                self.topics = topics
                self.nodeEndpoints = nodeEndpoints
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                if version >= 7 { error = try reader.error() }
                if version >= 7 { sessionID = try reader.integer() }
                topics = try reader.structures()
                var tags = try reader.taggedFields()
                while let tag = try reader.next(&tags) {
                    switch tag {
                    case 0 where version >= 16: nodeEndpoints = try reader.structures()
                    default: break
                    }
                }
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                if version >= 7 { writer.error(error) }
                if version >= 7 { writer.integer(sessionID) }
                writer.structures(topics)
                let hasNodeEndpoints = version >= 16 && !nodeEndpoints.isEmpty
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
                    package var highWatermark: Int64
                    package var lastStableOffset: Int64
                    package var logStartOffset: Int64
                    package var divergingEpoch: EpochEnd
                    package var currentLeader: Leader
                    package var abortedTransactions: [AbortedTransaction]?
                    package var preferredReadReplica: Int32
                    package var records: ByteBuffer?

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil,
                        highWatermark: Int64 = 0,
                        lastStableOffset: Int64 = -1,
                        logStartOffset: Int64 = -1,
                        divergingEpoch: EpochEnd = EpochEnd(),
                        currentLeader: Leader = Leader(),
                        abortedTransactions: [AbortedTransaction]? = nil,
                        preferredReadReplica: Int32 = -1,
                        records: ByteBuffer? = nil
                    ) {
                        self.partition = partition
                        self.error = error
                        self.highWatermark = highWatermark
                        self.lastStableOffset = lastStableOffset
                        self.logStartOffset = logStartOffset
                        self.divergingEpoch = divergingEpoch
                        self.currentLeader = currentLeader
                        self.abortedTransactions = abortedTransactions
                        self.preferredReadReplica = preferredReadReplica
                        self.records = records
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        highWatermark = try reader.integer()
                        lastStableOffset = try reader.integer()
                        if version >= 5 { logStartOffset = try reader.integer() }
                        abortedTransactions = try reader.nullableStructures()
                        if version >= 11 { preferredReadReplica = try reader.integer() }
                        records = try reader.nullableRecords()
                        var tags = try reader.taggedFields()
                        while let tag = try reader.next(&tags) {
                            switch tag {
                            case 0 where version >= 12: divergingEpoch = try reader.structure()
                            case 1 where version >= 12: currentLeader = try reader.structure()
                            default: break
                            }
                        }
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        writer.error(error)
                        writer.integer(highWatermark)
                        writer.integer(lastStableOffset)
                        if version >= 5 { writer.integer(logStartOffset) }
                        writer.nullableStructures(abortedTransactions)
                        if version >= 11 { writer.integer(preferredReadReplica) }
                        writer.nullableRecords(records)
                        let hasDivergingEpoch = version >= 12 && divergingEpoch != EpochEnd()
                        let hasCurrentLeader = version >= 12 && currentLeader != Leader()
                        writer.taggedFields((hasDivergingEpoch ? 1 : 0) + (hasCurrentLeader ? 1 : 0))
                        if hasDivergingEpoch {
                            let start = writer.beginTaggedField(0)
                            writer.structure(divergingEpoch)
                            writer.endTaggedField(start)
                        }
                        if hasCurrentLeader {
                            let start = writer.beginTaggedField(1)
                            writer.structure(currentLeader)
                            writer.endTaggedField(start)
                        }
                    }

                    package struct EpochEnd: KafkaStruct {
                        package var epoch: Int32
                        package var endOffset: Int64

                        package init(
                            epoch: Int32 = -1,
                            endOffset: Int64 = -1
                        ) {
                            self.epoch = epoch
                            self.endOffset = endOffset
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            epoch = try reader.integer()
                            endOffset = try reader.integer()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(epoch)
                            writer.integer(endOffset)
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

                    package struct AbortedTransaction: KafkaStruct {
                        package var producerID: Int64
                        package var firstOffset: Int64

                        package init(
                            producerID: Int64 = 0,
                            firstOffset: Int64 = 0
                        ) {
                            self.producerID = producerID
                            self.firstOffset = firstOffset
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            producerID = try reader.integer()
                            firstOffset = try reader.integer()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(producerID)
                            writer.integer(firstOffset)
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
