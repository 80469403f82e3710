import Essentials

extension MillraceError {
    /// An error code: a Kafka protocol error name, or one that the client defines.
    ///
    /// A `switch` needs a `default`, because newer brokers may return additional codes:
    ///
    /// ```swift
    /// switch error.code {
    /// case .messageTooLarge: split(record)
    /// case .clientClosed, .cancelled: return
    /// default: throw error
    /// }
    /// ```
    public struct Code: RawRepresentable, Sendable, Hashable {
        /// The name, such as `NOT_LEADER_OR_FOLLOWER`.
        public let rawValue: String

        public init(rawValue: String) {
            self.rawValue = rawValue
        }

        init(_ code: ErrorCode) {
            rawValue = code.name
        }
    }
}

extension MillraceError.Code: ExpressibleByStringLiteral, CustomStringConvertible {
    public init(stringLiteral name: String) {
        self.init(rawValue: name)
    }

    public var description: String { rawValue }
}

extension MillraceError.Code {
    // MARK: Authentication and authorization

    /// The password or token is missing, wrong or expired.
    public static let authenticationFailed = Self(.saslAuthenticationFailed)
    /// The ACLs deny the operation on the topic.
    public static let topicAuthorizationFailed = Self(ErrorCode.topicAuthorizationFailed)
    /// The ACLs deny the operation on the group.
    public static let groupAuthorizationFailed = Self(ErrorCode.groupAuthorizationFailed)
    /// The ACLs deny the operation on the cluster.
    public static let clusterAuthorizationFailed = Self(ErrorCode.clusterAuthorizationFailed)

    // MARK: Client errors

    /// The client, producer or consumer is closed.
    public static let clientClosed = Self(rawValue: "CLIENT_CLOSED")
    /// The waiting task was cancelled.
    public static let cancelled = Self(rawValue: "CANCELLED")
    /// An argument or a configuration is invalid, and no request was sent.
    public static let invalidArgument = Self(rawValue: "INVALID_ARGUMENT")

    // MARK: Broker errors

    public static let unknownServerError = Self(.unknownServerError)
    public static let offsetOutOfRange = Self(.offsetOutOfRange)
    public static let corruptMessage = Self(.corruptMessage)
    public static let unknownTopicOrPartition = Self(.unknownTopicOrPartition)
    public static let leaderNotAvailable = Self(.leaderNotAvailable)
    public static let notLeaderOrFollower = Self(.notLeaderOrFollower)
    public static let requestTimedOut = Self(.requestTimedOut)
    public static let brokerNotAvailable = Self(.brokerNotAvailable)
    public static let messageTooLarge = Self(.messageTooLarge)
    public static let offsetMetadataTooLarge = Self(.offsetMetadataTooLarge)
    public static let networkException = Self(.networkException)
    public static let coordinatorLoadInProgress = Self(.coordinatorLoadInProgress)
    public static let coordinatorNotAvailable = Self(.coordinatorNotAvailable)
    public static let notCoordinator = Self(.notCoordinator)
    public static let invalidTopicException = Self(.invalidTopicException)
    public static let recordListTooLarge = Self(.recordListTooLarge)
    public static let notEnoughReplicas = Self(.notEnoughReplicas)
    public static let notEnoughReplicasAfterAppend = Self(.notEnoughReplicasAfterAppend)
    public static let illegalGeneration = Self(.illegalGeneration)
    public static let inconsistentGroupProtocol = Self(.inconsistentGroupProtocol)
    public static let invalidGroupID = Self(.invalidGroupID)
    public static let unknownMemberID = Self(.unknownMemberID)
    public static let invalidSessionTimeout = Self(.invalidSessionTimeout)
    public static let rebalanceInProgress = Self(.rebalanceInProgress)
    public static let invalidCommitOffsetSize = Self(.invalidCommitOffsetSize)
    public static let invalidTimestamp = Self(.invalidTimestamp)
    public static let unsupportedVersion = Self(.unsupportedVersion)
    public static let topicAlreadyExists = Self(.topicAlreadyExists)
    public static let invalidPartitions = Self(.invalidPartitions)
    public static let invalidReplicationFactor = Self(.invalidReplicationFactor)
    public static let invalidConfig = Self(.invalidConfig)
    public static let notController = Self(.notController)
    public static let invalidRequest = Self(.invalidRequest)
    public static let policyViolation = Self(.policyViolation)
    public static let outOfOrderSequenceNumber = Self(.outOfOrderSequenceNumber)
    public static let duplicateSequenceNumber = Self(.duplicateSequenceNumber)
    public static let invalidProducerEpoch = Self(.invalidProducerEpoch)
    public static let kafkaStorageError = Self(.kafkaStorageError)
    public static let logDirNotFound = Self(.logDirNotFound)
    public static let unknownProducerID = Self(.unknownProducerID)
    public static let nonEmptyGroup = Self(.nonEmptyGroup)
    public static let groupIDNotFound = Self(.groupIDNotFound)
    public static let fencedLeaderEpoch = Self(.fencedLeaderEpoch)
    public static let unknownLeaderEpoch = Self(.unknownLeaderEpoch)
    public static let unsupportedCompressionType = Self(.unsupportedCompressionType)
    public static let offsetNotAvailable = Self(.offsetNotAvailable)
    public static let memberIDRequired = Self(.memberIDRequired)
    public static let groupMaxSizeReached = Self(.groupMaxSizeReached)
    public static let fencedInstanceID = Self(.fencedInstanceID)
    public static let groupSubscribedToTopic = Self(.groupSubscribedToTopic)
    public static let invalidRecord = Self(.invalidRecord)
    public static let unstableOffsetCommit = Self(.unstableOffsetCommit)
    public static let throttlingQuotaExceeded = Self(.throttlingQuotaExceeded)
    public static let resourceNotFound = Self(.resourceNotFound)
    public static let duplicateVoter = Self(.duplicateVoter)
    public static let voterNotFound = Self(.voterNotFound)
    public static let brokerIDNotRegistered = Self(.brokerIDNotRegistered)
    public static let fencedMemberEpoch = Self(.fencedMemberEpoch)
    public static let unreleasedInstanceID = Self(.unreleasedInstanceID)
    public static let unsupportedAssignor = Self(.unsupportedAssignor)
    public static let staleMemberEpoch = Self(.staleMemberEpoch)
    public static let invalidRegularExpression = Self(.invalidRegularExpression)

    // MARK: Transactions and share groups

    /// A newer producer has the same transactional id, and this one can no longer be used.
    public static let producerFenced = Self(.producerFenced)
    public static let invalidProducerIDMapping = Self(.invalidProducerIDMapping)
    public static let invalidTransactionTimeout = Self(.invalidTransactionTimeout)
    public static let transactionalIDNotFound = Self(.transactionalIDNotFound)
    /// The share consumer does not hold the record's acquisition lock.
    public static let invalidRecordState = Self(.invalidRecordState)
}
