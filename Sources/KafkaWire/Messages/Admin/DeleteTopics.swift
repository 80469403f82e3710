// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Deletes topics.
    package enum DeleteTopics: KafkaAPI {
        package static let key: Int16 = 20
        package static let versions: ClosedRange<Int16> = 0...6
        package static let firstFlexibleVersion: Int16 = 4

        package struct Request: KafkaStruct {
            package var topics: [Topic]
            package var topicNames: [String]
            package var timeoutMilliseconds: Int32

            package init(
                topics: [Topic] = [],
                topicNames: [String] = [],
                timeoutMilliseconds: Int32 = 0
            ) {
                self.topics = topics
                self.topicNames = topicNames
                self.timeoutMilliseconds = timeoutMilliseconds
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 6 { topics = try reader.structures() }
                if version <= 5 { topicNames = try reader.strings() }
                timeoutMilliseconds = try reader.integer()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 6 { writer.structures(topics) }
                if version <= 5 { writer.strings(topicNames) }
                writer.integer(timeoutMilliseconds)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String?
                package var topicID: UniqueID

                package init(
                    name: String? = nil,
                    topicID: UniqueID = .zero
                ) {
                    self.name = name
                    self.topicID = topicID
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.nullableString()
                    topicID = try reader.id()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.nullableString(name)
                    writer.id(topicID)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var topics: [Topic]

            package init(
                throttleMilliseconds: Int32 = 0,
                topics: [Topic] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.topics = topics
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                topics = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 1 { writer.integer(throttleMilliseconds) }
                writer.structures(topics)
                writer.taggedFields(0)
            }

            package struct Topic: KafkaStruct {
                package var name: String?
                package var topicID: UniqueID
                package var error: ErrorCode?
                package var errorMessage: String?

                package init(
                    name: String? = nil,
                    topicID: UniqueID = .zero,
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil
                ) {
                    self.name = name
                    self.topicID = topicID
                    self.error = error
                    self.errorMessage = errorMessage
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    name = try reader.nullableString()
                    if version >= 6 { topicID = try reader.id() }
                    error = try reader.error()
                    if version >= 5 { errorMessage = try reader.nullableString() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.nullableString(version >= 6 ? name : name ?? "")
                    if version >= 6 { writer.id(topicID) }
                    writer.error(error)
                    if version >= 5 { writer.errorMessage(errorMessage) }
                    writer.taggedFields(0)
                }
            }
        }
    }
}
