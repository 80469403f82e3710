/// The error of a request, with both a Kafka error code and a gRPC status.
///
/// Services throw it, and each protocol encodes it in its own form.
package struct Failure: Error, Sendable, Equatable {
    /// The gRPC status codes, with their numbers.
    package enum Status: Int, Sendable, CaseIterable {
        case ok = 0
        case cancelled
        case unknown
        case invalidArgument
        case deadlineExceeded
        case notFound
        case alreadyExists
        case permissionDenied
        case resourceExhausted
        case failedPrecondition
        case aborted
        case outOfRange
        case unimplemented
        case internalError
        case unavailable
        case dataLoss
        case unauthenticated
    }

    package var status: Status
    /// The Kafka error code, if one applies.
    package var code: ErrorCode?
    /// Says what went wrong and what to do.
    package var message: String
    /// Whether the server has certainly not acted on the request, so that it is safe to retry anywhere.
    package var isUnprocessed: Bool
    /// Nothing listens at the address.
    package var isConnectionRefused = false
    /// Set if an authentication attempt is queued: the server holds the request, and repeats the attempt after this time.
    package var retryDelayMilliseconds: Int16?
    /// The partition's current leader, if it is known and the request failed for being sent elsewhere.
    package var currentLeader: CurrentLeader?
    /// The indices of the records that caused a batch to be rejected; empty if no single record did.
    package var rejectedRecords: [Int32] = []

    /// A failure with a Kafka error; the status follows from it.
    package init(_ code: ErrorCode, _ message: String, currentLeader: CurrentLeader? = nil) {
        self.init(status: Status(code), code: code, message)
        self.currentLeader = currentLeader
    }

    package init(
        status: Status, code: ErrorCode? = nil, _ message: String, isUnprocessed: Bool = false
    ) {
        self.status = status
        self.code = code
        self.message = Self.truncated(message)
        self.isUnprocessed = isUnprocessed
    }

    /// Leaves out the middle of a long message, which can only be long because it quotes untrusted input (X4).
    private static func truncated(_ message: String) -> String {
        guard message.utf8.count > 4_096 else { return message }
        return String(decoding: message.utf8.prefix(3_000), as: UTF8.self) + " ... "
            + String(decoding: message.utf8.suffix(1_000), as: UTF8.self)
    }

    /// Whether the same request may succeed later or at another node.
    ///
    /// Unless `isUnprocessed` is set, the outcome of the failed attempt is still unknown.
    package var isRetriable: Bool {
        if isUnprocessed { return true }
        if let code { return code.isRetriable }
        return status == .unavailable
    }
}

extension Failure: CustomStringConvertible {
    package var description: String {
        code.map { "\($0.name): \(message)" } ?? "\(status.name): \(message)"
    }
}

extension Failure.Status {
    /// Maps a Kafka error code to the closest status.
    init(_ code: ErrorCode) {
        self =
            switch code {
            case .unknownServerError, .kafkaStorageError: .internalError
            case .offsetOutOfRange: .outOfRange
            case .corruptMessage: .dataLoss
            case .unknownTopicOrPartition, .unknownTopicID, .brokerIDNotRegistered,
                .resourceNotFound, .voterNotFound, .logDirNotFound, .groupIDNotFound,
                .transactionalIDNotFound:
                .notFound
            case .leaderNotAvailable, .brokerNotAvailable, .replicaNotAvailable, .networkException,
                .offsetNotAvailable, .unknownLeaderEpoch, .notEnoughReplicas,
                .notEnoughReplicasAfterAppend, .newLeaderElected, .concurrentTransactions,
                .coordinatorLoadInProgress, .coordinatorNotAvailable, .unstableOffsetCommit,
                .preferredLeaderNotAvailable, .eligibleLeadersNotAvailable:
                .unavailable
            case .requestTimedOut: .deadlineExceeded
            case .messageTooLarge, .recordListTooLarge, .throttlingQuotaExceeded,
                .groupMaxSizeReached, .offsetMetadataTooLarge, .invalidCommitOffsetSize:
                .resourceExhausted
            case .invalidTopicException, .invalidRequiredAcks, .invalidTimestamp,
                .invalidPartitions, .invalidReplicationFactor, .invalidConfig, .invalidRequest,
                .unsupportedCompressionType, .invalidRecord, .inconsistentGroupProtocol,
                .invalidGroupID, .invalidSessionTimeout, .memberIDRequired, .unsupportedAssignor,
                .invalidRegularExpression, .invalidReplicaAssignment, .mismatchedEndpointType,
                .unacceptableCredential, .invalidTransactionTimeout:
                .invalidArgument
            case .unsupportedVersion: .unimplemented
            case .topicAlreadyExists, .duplicateBrokerRegistration, .duplicateVoter: .alreadyExists
            case .policyViolation, .transactionalIDAuthorizationFailed, .topicAuthorizationFailed,
                .groupAuthorizationFailed, .clusterAuthorizationFailed:
                .permissionDenied
            case .unsupportedSaslMechanism, .illegalSaslState, .saslAuthenticationFailed:
                .unauthenticated
            case .notLeaderOrFollower, .notController, .fencedLeaderEpoch, .staleBrokerEpoch,
                .outOfOrderSequenceNumber, .duplicateSequenceNumber, .invalidProducerEpoch,
                .invalidTransactionState, .transactionCoordinatorFenced,
                .unknownProducerID, .inconsistentVoterSet, .invalidUpdateVersion,
                .inconsistentTopicID, .inconsistentClusterID, .ineligibleReplica,
                .featureUpdateFailed, .invalidVoterKey, .notCoordinator, .illegalGeneration,
                .unknownMemberID, .nonEmptyGroup, .fencedInstanceID, .groupSubscribedToTopic,
                .fencedMemberEpoch, .unreleasedInstanceID, .electionNotNeeded,
                .noReassignmentInProgress, .securityDisabled, .topicDeletionDisabled,
                .fetchSessionIDNotFound,
                .invalidFetchSessionEpoch, .fetchSessionTopicIDError, .invalidProducerIDMapping,
                .producerFenced, .invalidRecordState, .shareSessionNotFound,
                .invalidShareSessionEpoch:
                .failedPrecondition
            case .rebalanceInProgress, .staleMemberEpoch, .operationNotAttempted: .aborted
            }
    }

    /// Connect's name of the status, which is gRPC's in lower case.
    package var name: String {
        switch self {
        case .ok: "ok"
        case .cancelled: "canceled"
        case .unknown: "unknown"
        case .invalidArgument: "invalid_argument"
        case .deadlineExceeded: "deadline_exceeded"
        case .notFound: "not_found"
        case .alreadyExists: "already_exists"
        case .permissionDenied: "permission_denied"
        case .resourceExhausted: "resource_exhausted"
        case .failedPrecondition: "failed_precondition"
        case .aborted: "aborted"
        case .outOfRange: "out_of_range"
        case .unimplemented: "unimplemented"
        case .internalError: "internal"
        case .unavailable: "unavailable"
        case .dataLoss: "data_loss"
        case .unauthenticated: "unauthenticated"
        }
    }

    package init?(name: String) {
        guard let status = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = status
    }
}
