package import Essentials

extension Failure {
    /// The code by which clients that know only codes decide what to do.
    ///
    /// What passes is never an unknown error, which some of them take for the end.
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
