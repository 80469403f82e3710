// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Moves replicas between the log directories of a broker.
    package enum AlterReplicaLogDirs: KafkaAPI {
        package static let key: Int16 = 34
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var directories: [Directory]

            package init(
                directories: [Directory] = []
            ) {
                self.directories = directories
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                directories = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(directories)
                writer.taggedFields(0)
            }

            package struct Directory: KafkaStruct {
                package var path: String
                package var topics: [Topic]

                package init(
                    path: String = "",
                    topics: [Topic] = []
                ) {
                    self.path = path
                    self.topics = topics
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    path = try reader.string()
                    topics = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(path)
                    writer.structures(topics)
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

                    package init(
                        partition: Int32 = 0,
                        error: ErrorCode? = nil
                    ) {
                        self.partition = partition
                        self.error = error
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        partition = try reader.integer()
                        error = try reader.error()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integer(partition)
                        writer.error(error)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
