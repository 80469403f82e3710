/// Why something that a caller asked for was not done, in Kafka's terms and in gRPC's.
///
/// Services throw it; each protocol that clients speak writes it in its own form.
package struct Failure: Error, Sendable, Equatable {
    /// What kind of failure it is: gRPC's status codes, with their numbers.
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
    /// The Kafka error, where there is one that fits.
    package var code: ErrorCode?
    /// Says what went wrong and what to do.
    package var message: String
    /// The server has certainly not acted on the call: it may be sent again, anywhere.
    package var isUnprocessed: Bool
    /// Nothing listens at the address.
    package var isConnectionRefused = false
    /// Set if an authentication attempt is queued: the server holds the request, and repeats the attempt after this time.
    package var retryDelayMilliseconds: Int16?
    /// The leader of the partition that this is about, if that is known and was why the call failed.
    package var currentLeader: CurrentLeader?
    /// Because of which records a batch was refused, by their places in it; empty if it was not for single records.
    package var refusedRecords: [Int32] = []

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
        self.message = Self.abridged(message)
        self.isUnprocessed = isUnprocessed
    }

    /// Leaves out the middle of a long message, which can only be long because it quotes untrusted input (X4).
    private static func abridged(_ message: String) -> String {
        guard message.utf8.count > 4_096 else { return message }
        return String(decoding: message.utf8.prefix(3_000), as: UTF8.self) + " ... "
            + String(decoding: message.utf8.suffix(1_000), as: UTF8.self)
    }

    /// Whether the same call may succeed later or elsewhere.
    ///
    /// The effect of a call that was not `isUnprocessed` is unknown all the same.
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
    /// The status that says most nearly what the Kafka error says.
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
                .noReassignmentInProgress, .securityDisabled, .fetchSessionIDNotFound,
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

    /// The status with that name.
    package init?(name: String) {
        guard let status = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = status
    }
}
