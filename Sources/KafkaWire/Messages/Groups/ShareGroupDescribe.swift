// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Describes share groups and their members.
    package enum ShareGroupDescribe: KafkaAPI {
        package static let key: Int16 = 77
        package static let versions: ClosedRange<Int16> = 1...1
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var groupIDs: [String]
            package var includeAuthorizedOperations: Bool

            package init(
                groupIDs: [String] = [],
                includeAuthorizedOperations: Bool = false
            ) {
                self.groupIDs = groupIDs
                self.includeAuthorizedOperations = includeAuthorizedOperations
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                groupIDs = try reader.strings()
                includeAuthorizedOperations = try reader.bool()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.strings(groupIDs)
                writer.bool(includeAuthorizedOperations)
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var groups: [Group]

            package init(
                throttleMilliseconds: Int32 = 0,
                groups: [Group] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.groups = groups
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                groups = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(groups)
                writer.taggedFields(0)
            }

            package struct Group: KafkaStruct {
                package var error: ErrorCode?
                package var errorMessage: String?
                package var groupID: String
                package var groupState: String
                package var groupEpoch: Int32
                package var assignmentEpoch: Int32
                package var assignorName: String
                package var members: [Member]
                package var authorizedOperations: Int32

                package init(
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    groupID: String = "",
                    groupState: String = "",
                    groupEpoch: Int32 = 0,
                    assignmentEpoch: Int32 = 0,
                    assignorName: String = "",
                    members: [Member] = [],
                    authorizedOperations: Int32 = .min
                ) {
                    self.error = error
                    self.errorMessage = errorMessage
                    self.groupID = groupID
                    self.groupState = groupState
                    self.groupEpoch = groupEpoch
                    self.assignmentEpoch = assignmentEpoch
                    self.assignorName = assignorName
                    self.members = members
                    self.authorizedOperations = authorizedOperations
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    groupID = try reader.string()
                    groupState = try reader.string()
                    groupEpoch = try reader.integer()
                    assignmentEpoch = try reader.integer()
                    assignorName = try reader.string()
                    members = try reader.structures()
                    authorizedOperations = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.string(groupID)
                    writer.string(groupState)
                    writer.integer(groupEpoch)
                    writer.integer(assignmentEpoch)
                    writer.string(assignorName)
                    writer.structures(members)
                    writer.integer(authorizedOperations)
                    writer.taggedFields(0)
                }

                package struct Member: KafkaStruct {
                    package var memberID: String
                    package var rackID: String?
                    package var memberEpoch: Int32
                    package var clientID: String
                    package var clientHost: String
                    package var subscribedTopicNames: [String]
                    package var assignment: Assignment

                    package init(
                        memberID: String = "",
                        rackID: String? = nil,
                        memberEpoch: Int32 = 0,
                        clientID: String = "",
                        clientHost: String = "",
                        subscribedTopicNames: [String] = [],
                        assignment: Assignment = Assignment()
                    ) {
                        self.memberID = memberID
                        self.rackID = rackID
                        self.memberEpoch = memberEpoch
                        self.clientID = clientID
                        self.clientHost = clientHost
                        self.subscribedTopicNames = subscribedTopicNames
                        self.assignment = assignment
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        self.init()
                        memberID = try reader.string()
                        rackID = try reader.nullableString()
                        memberEpoch = try reader.integer()
                        clientID = try reader.string()
                        clientHost = try reader.string()
                        subscribedTopicNames = try reader.strings()
                        assignment = try reader.structure()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        writer.string(memberID)
                        writer.nullableString(rackID)
                        writer.integer(memberEpoch)
                        writer.string(clientID)
                        writer.string(clientHost)
                        writer.strings(subscribedTopicNames)
                        writer.structure(assignment)
                        writer.taggedFields(0)
                    }

                    package struct Assignment: KafkaStruct {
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
                            package var topicID: UniqueID
                            package var name: String
                            package var partitions: [Int32]

                            package init(
                                topicID: UniqueID = .zero,
                                name: String = "",
                                partitions: [Int32] = []
                            ) {
                                self.topicID = topicID
                                self.name = name
                                self.partitions = partitions
                            }

                            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                                self.init()
                                topicID = try reader.id()
                                name = try reader.topicName()
                                partitions = try reader.integers()
                                try reader.skipTaggedFields()
                            }

                            package func write(to writer: inout KafkaWriter) {
                                writer.id(topicID)
                                writer.topicName(name)
                                writer.integers(partitions)
                                writer.taggedFields(0)
                            }
                        }
                    }
                }
            }
        }
    }
}
