import Essentials

/// The error type of all client operations.
public struct MillraceError: Error, Sendable, Hashable, CustomStringConvertible {
    public let code: Code
    /// A human-readable description, including the recommended action.
    public let message: String
    /// Whether the same operation may succeed later.
    public let isRetriable: Bool
    /// Whether a failed write may nevertheless have been applied, for example because the response was lost.
    public let isOutcomeUnknown: Bool

    public init(
        code: Code, message: String, isRetriable: Bool = false, isOutcomeUnknown: Bool = false
    ) {
        self.code = code
        self.message = message
        self.isRetriable = isRetriable
        self.isOutcomeUnknown = isOutcomeUnknown
    }

    public var description: String { "\(code): \(message)" }
}

extension MillraceError {
    static let closed = MillraceError(
        code: .clientClosed,
        message: "the client, producer or consumer is closed; create a new one")

    static let cancelled = MillraceError(
        code: .cancelled, message: "the waiting task was cancelled")

    /// A copy of this error with `isOutcomeUnknown` set.
    var withUnknownOutcome: MillraceError {
        MillraceError(
            code: code, message: message, isRetriable: isRetriable, isOutcomeUnknown: true)
    }

    static func invalidArgument(_ message: String) -> MillraceError {
        MillraceError(code: .invalidArgument, message: message)
    }

    init(_ code: ErrorCode, _ message: String, isOutcomeUnknown: Bool = false) {
        self.init(
            code: Code(code), message: message, isRetriable: code.isRetriable,
            isOutcomeUnknown: isOutcomeUnknown)
    }

    /// Converts the last failure of a request into a public error.
    init(_ error: Failure, isOutcomeUnknown: Bool = false) {
        self.init(
            code: Code(Self.code(of: error)), message: error.message,
            isRetriable: FailureKind(error) != .permanent, isOutcomeUnknown: isOutcomeUnknown)
    }

    /// Returns the response's error code, or the closest match for a transport failure.
    private static func code(of error: Failure) -> ErrorCode {
        if let code = error.code { return code }
        switch error.status {
        case .unavailable, .aborted, .cancelled: return .networkException
        case .deadlineExceeded: return .requestTimedOut
        case .resourceExhausted: return .throttlingQuotaExceeded
        case .invalidArgument, .failedPrecondition, .outOfRange:
            return .invalidRequest
        case .unimplemented: return .unsupportedVersion
        case .dataLoss: return .corruptMessage
        case .ok, .unknown, .notFound, .alreadyExists, .permissionDenied, .internalError,
            .unauthenticated:
            return .unknownServerError
        }
    }
}
