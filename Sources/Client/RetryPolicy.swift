import Essentials

/// Classifies a failure by whether and how to retry.
enum FailureKind: Hashable, Sendable {
    /// Retrying cannot help.
    case permanent
    /// Retry at the same server after a backoff.
    case transient
    /// Refresh the metadata before retrying, because the server is the wrong one or is down.
    case wrongServer

    init(_ error: Failure) {
        if let code = error.code {
            self = Self.kind(of: code)
        } else {
            self.init(error.status)
        }
    }

    private static func kind(of code: ErrorCode) -> FailureKind {
        guard code.isRetriable else { return .permanent }
        switch code {
        case .notEnoughReplicas, .notEnoughReplicasAfterAppend, .throttlingQuotaExceeded,
            .corruptMessage:
            return .transient
        default:
            return .wrongServer
        }
    }

    init(_ status: Failure.Status) {
        self =
            switch status {
            case .unavailable, .deadlineExceeded, .cancelled, .aborted: .wrongServer
            case .resourceExhausted: .transient
            case .ok, .unknown, .invalidArgument, .notFound, .alreadyExists, .permissionDenied,
                .failedPrecondition, .outOfRange, .unimplemented, .internalError, .dataLoss,
                .unauthenticated:
                .permanent
            }
    }
}

extension Failure {
    /// Whether there was no response, because the node or the network failed.
    var isConnectionFailure: Bool {
        switch code {
        case nil: FailureKind(status) == .wrongServer
        case .networkException: true
        case .requestTimedOut: status == .deadlineExceeded
        default: false
        }
    }

    /// Whether a write that failed with this error may have been applied (P16: it may have failed after the append).
    var leavesOutcomeUnknown: Bool {
        if isUnprocessed { return false }
        guard let code else {
            switch status {
            case .unavailable, .deadlineExceeded, .cancelled, .aborted, .unknown, .internalError:
                return true
            case .ok, .invalidArgument, .notFound, .alreadyExists, .permissionDenied,
                .resourceExhausted, .failedPrecondition, .outOfRange, .unimplemented, .dataLoss,
                .unauthenticated:
                return false
            }
        }
        switch code {
        case .requestTimedOut, .notEnoughReplicasAfterAppend, .networkException,
            .unknownServerError, .kafkaStorageError, .notLeaderOrFollower, .leaderNotAvailable:
            // A leader that was replaced after the append also responds with NOT_LEADER_OR_FOLLOWER.
            return true
        default:
            return false
        }
    }
}

extension Backoff {
    /// Returns a backoff whose delays are randomly shortened by up to 20%.
    static func jittered(initial: Duration, limit: Duration) -> Backoff {
        Backoff(initial: initial, limit: limit, jitter: 0.2)
    }
}
