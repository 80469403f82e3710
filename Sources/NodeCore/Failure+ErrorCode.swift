package import Essentials

extension Failure {
    /// The Kafka error code for this failure.
    ///
    /// A transient failure never maps to `UNKNOWN_SERVER_ERROR`, which some clients treat as fatal.
    package var kafkaCode: ErrorCode {
        if let code { return code }
        return switch status {
        case .unavailable, .deadlineExceeded, .cancelled, .aborted: .requestTimedOut
        case .invalidArgument, .outOfRange, .unimplemented: .invalidRequest
        case .resourceExhausted: .throttlingQuotaExceeded
        case .dataLoss: .corruptMessage
        default: .unknownServerError
        }
    }

    package init(_ error: any Error) {
        self = (error as? Failure) ?? Failure(.unknownServerError, "\(error)")
    }
}

extension ErrorCode {
    /// Parses the `error` field of a protobuf response; returns `nil` if it is empty, which means success.
    package init?(inResponse name: String) {
        if name.isEmpty { return nil }
        self = ErrorCode(name: name) ?? .unknownServerError
    }
}
