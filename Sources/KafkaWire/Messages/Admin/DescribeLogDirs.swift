// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Describes the log directories of a broker.
    package enum DescribeLogDirs: KafkaAPI {
        package static let key: Int16 = 35
        package static let versions: ClosedRange<Int16> = 0...4
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var topics: [Topic]?

            package init(
                topics: [Topic]? = nil
            ) {
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                topics = try reader.nullableStructures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.nullableStructures(topics)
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
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var results: [Result]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                results: [Result] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.results = results
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                if version >= 3 { error = try reader.error() }
                results = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                if version >= 3 { writer.error(error) }
                writer.structures(results)
                writer.taggedFields(0)
            }

            package struct Result: KafkaStruct {
                package var error: ErrorCode?
                package var path: String
                package var topics: [Topic]
                package var totalBytes: Int64
                package var usableBytes: Int64

                package init(
                    error: ErrorCode? = nil,
                    path: String = "",
                    topics: [Topic] = [],
                    totalBytes: Int64 = -1,
                    usableBytes: Int64 = -1
                ) {
                    self.error = error
                    self.path = path
                    self.topics = topics
                    self.totalBytes = totalBytes
                    self.usableBytes = usableBytes
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    error = try reader.error()
                    path = try reader.string()
                    topics = try reader.structures()
                    if version >= 4 { totalBytes = try reader.integer() }
                    if version >= 4 { usableBytes = try reader.integer() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.error(error)
                    writer.string(path)
                    writer.structures(topics)
                    if version >= 4 { writer.integer(totalBytes) }
                    if version >= 4 { writer.integer(usableBytes) }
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
                        package var partitionSize: Int64
                        package var offsetLag: Int64
                        package var isFutureKey: Bool

                        package init(
                            partition: Int32 = 0,
                            partitionSize: Int64 = 0,
                            offsetLag: Int64 = 0,
                            isFutureKey: Bool = false
                        ) {
                            self.partition = partition
                            self.partitionSize = partitionSize
                            self.offsetLag = offsetLag
                            self.isFutureKey = isFutureKey
                        }

                        package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                            self.init()
                            partition = try reader.integer()
                            partitionSize = try reader.integer()
                            offsetLag = try reader.integer()
                            isFutureKey = try reader.bool()
                            try reader.skipTaggedFields()
                        }

                        package func write(to writer: inout KafkaWriter) {
                            writer.integer(partition)
                            writer.integer(partitionSize)
                            writer.integer(offsetLag)
                            writer.bool(isFutureKey)
                            writer.taggedFields(0)
                        }
                    }
                }
            }
        }
    }
}
