// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Increases the partition count of topics.
    package enum CreatePartitions: KafkaAPI {
        package static let key: Int16 = 37
        package static let versions: ClosedRange<Int16> = 0...3
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var topics: [Topic]
            package var timeoutMilliseconds: Int32
            package var validateOnly: Bool

            package init(
                topics: [Topic] = [],
                timeoutMilliseconds: Int32 = 0,
                validateOnly: Bool = false
            ) {
                self.topics = topics
                self.timeoutMilliseconds = timeoutMilliseconds
                self.validateOnly = validateOnly
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                topics = try reader.structures()
                timeoutMilliseconds = try reader.integer()
                validateOnly = try reader.bool()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(topics)
                writer.integer(timeoutMilliseconds)
                writer.bool(validateOnly)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String
                package var partitionCount: Int32
                package var assignments: [Assignment]?

                package init(
                    name: String = "",
                    partitionCount: Int32 = 0,
                    assignments: [Assignment]? = nil
                ) {
                    self.name = name
                    self.partitionCount = partitionCount
                    self.assignments = assignments
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    partitionCount = try reader.integer()
                    assignments = try reader.nullableStructures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(partitionCount)
                    writer.nullableStructures(assignments)
                    writer.taggedFields(0)
                }

                package struct Assignment: KafkaStruct {
                    package var brokerIDs: [Int32]

                    package init(
                        brokerIDs: [Int32] = []
                    ) {
                        self.brokerIDs = brokerIDs
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        brokerIDs = try reader.integers()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.integers(brokerIDs)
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
                package var error: ErrorCode?
                package var errorMessage: String?

                package init(
                    name: String = "",
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil
                ) {
                    self.name = name
                    self.error = error
                    self.errorMessage = errorMessage
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
