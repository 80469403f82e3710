// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the committed offsets of consumer groups.
    package enum OffsetFetch: KafkaAPI {
        package static let key: Int16 = 9
        package static let versions: ClosedRange<Int16> = 0...10
        package static let firstFlexibleVersion: Int16 = 6

        package struct Request: KafkaStruct {
            package var groupID: String
            /// Null requests all partitions with a committed offset.
            package var topics: [Topic]?
            package var groups: [Group]
            package var requireStable: Bool

            package init(
                groupID: String = "",
                topics: [Topic]? = nil,
                groups: [Group] = [],
                requireStable: Bool = false
            ) {
                self.groupID = groupID
                self.topics = topics
                self.groups = groups
                self.requireStable = requireStable
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version <= 7 { groupID = try reader.string() }
                if version <= 7 { topics = try reader.nullableStructures() }
                if version >= 8 { groups = try reader.structures() }
                if version >= 7 { requireStable = try reader.bool() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version <= 7 { writer.string(groupID) }
                if version <= 7 { writer.nullableStructures(version >= 2 ? topics : topics ?? []) }
                if version >= 8 { writer.structures(groups) }
                if version >= 7 { writer.bool(requireStable) }
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var partitions: [Int32]

                package init(
                    name: String = "",
                    partitions: [Int32] = []
                ) {
                    self.name = name
                    self.partitions = partitions
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.topicName()
                    partitions = try reader.integers()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.topicName(name)
                    writer.integers(partitions)
                    writer.taggedFields(0)
                }
            }

            package struct Group: KafkaStruct {
                package var groupID: String
                package var memberID: String?
                package var memberEpoch: Int32
                package var topics: [Topic]?

                package init(
                    groupID: String = "",
                    memberID: String? = nil,
                    memberEpoch: Int32 = -1,
                    topics: [Topic]? = nil
                ) {
                    self.groupID = groupID
                    self.memberID = memberID
                    self.memberEpoch = memberEpoch
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    groupID = try reader.string()
                    if version >= 9 { memberID = try reader.nullableString() }
                    if version >= 9 { memberEpoch = try reader.integer() }
                    topics = try reader.nullableStructures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.string(groupID)
                    if version >= 9 { writer.nullableString(memberID) }
                    if version >= 9 { writer.integer(memberEpoch) }
                    writer.nullableStructures(topics)
                    writer.taggedFields(0)
                }

                package struct Topic: KafkaStruct {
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
                        if version >= 8 && version <= 9 { name = try reader.topicName() }
                        if version >= 10 { topicID = try reader.id() }
                        partitions = try reader.integers()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        if version >= 8 && version <= 9 { writer.topicName(name) }
                        if version >= 10 { writer.id(topicID) }
                        writer.integers(partitions)
                        writer.taggedFields(0)
                    }
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var topics: [Topic]
            package var error: ErrorCode?
            package var groups: [Group]

            package init(
                throttleMilliseconds: Int32 = 0,
                topics: [Topic] = [],
                error: ErrorCode? = nil,
                groups: [Group] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.topics = topics
                self.error = error
                self.groups = groups
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 3 { throttleMilliseconds = try reader.integer() }
                if version <= 7 { topics = try reader.structures() }
                if version >= 2 && version <= 7 { error = try reader.error() }
                if version >= 8 { groups = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 3 { writer.integer(throttleMilliseconds) }
                if version <= 7 { writer.structures(topics) }
                if version >= 2 && version <= 7 { writer.error(error) }
                if version >= 8 { writer.structures(groups) }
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
                    package var offset: Int64
                    package var leaderEpoch: Int32
                    package var metadata: String?
                    package var error: ErrorCode?

                    package init(
                        partition: Int32 = 0,
                        offset: Int64 = 0,
                        leaderEpoch: Int32 = -1,
                        metadata: String? = nil,
                        error: ErrorCode? = nil
                    ) {
                        self.partition = partition
                        self.offset = offset
                        self.leaderEpoch = leaderEpoch
                        self.metadata = metadata
                        self.error = error
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        partition = try reader.integer()
                        offset = try reader.integer()
                        if version >= 5 { leaderEpoch = try reader.integer() }
                        metadata = try reader.nullableString()
                        error = try reader.error()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.integer(partition)
                        writer.integer(offset)
                        if version >= 5 { writer.integer(leaderEpoch) }
                        writer.nullableString(metadata)
                        writer.error(error)
                        writer.taggedFields(0)
                    }
                }
            }

            package struct Group: KafkaStruct {
                package var groupID: String
                package var topics: [Topic]
                package var error: ErrorCode?

                package init(
                    groupID: String = "",
                    topics: [Topic] = [],
                    error: ErrorCode? = nil
                ) {
                    self.groupID = groupID
                    self.topics = topics
                    self.error = error
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    groupID = try reader.string()
                    topics = try reader.structures()
                    error = try reader.error()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(groupID)
                    writer.structures(topics)
                    writer.error(error)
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
                        if version >= 8 && version <= 9 { name = try reader.topicName() }
                        if version >= 10 { topicID = try reader.id() }
                        partitions = try reader.structures()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        if version >= 8 && version <= 9 { writer.topicName(name) }
                        if version >= 10 { writer.id(topicID) }
                        writer.structures(partitions)
                        writer.taggedFields(0)
                    }

                    package struct Partition: KafkaStruct {
                        package var partition: Int32
                        package var offset: Int64
                        package var leaderEpoch: Int32
                        package var metadata: String?
                        package var error: ErrorCode?

                        package init(
                            partition: Int32 = 0,
                            offset: Int64 = 0,
                            leaderEpoch: Int32 = -1,
                            metadata: String? = nil,
                            error: ErrorCode? = nil
                        ) {
                            self.partition = partition
                            self.offset = offset
                            self.leaderEpoch = leaderEpoch
                            self.metadata = metadata
                            self.error = error
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            partition = try reader.integer()
                            offset = try reader.integer()
                            leaderEpoch = try reader.integer()
                            metadata = try reader.nullableString()
                            error = try reader.error()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(partition)
                            writer.integer(offset)
                            writer.integer(leaderEpoch)
                            writer.nullableString(metadata)
                            writer.error(error)
                            writer.taggedFields(0)
                        }
                    }
                }
            }
        }
    }
}
