internal import Essentials
internal import RPC

/// What a failed call tells about trying again.
enum FailureKind: Hashable, Sendable {
    /// The answer will not change: report it.
    case permanent
    /// The server may recover: the same call again, after a pause.
    case transient
    /// This was the wrong server, or it is gone: look for the leader again first.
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
    /// Whether there was no answer at all, so that the node or the network has failed.
    var isConnectionFailure: Bool {
        switch code {
        case nil: FailureKind(status) == .wrongServer
        case .networkException: true
        case .requestTimedOut: status == .deadlineExceeded
        default: false
        }
    }

    /// Whether a write that failed with this error may have taken effect (P16: failing after the append means
    /// outcome unknown).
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
            // A leader that was replaced after it appended the records answers NOT_LEADER too.
            return true
        default:
            return false
        }
    }
}

extension Backoff {
    /// The client's backoff, whose pauses are randomly shortened by up to a fifth.
    static func jittered(initial: Duration, limit: Duration) -> Backoff {
        Backoff(initial: initial, limit: limit, jitter: 0.2)
    }
}
