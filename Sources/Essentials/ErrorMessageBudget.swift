/// Limits the error messages of one response (X4).
///
/// A partition takes as little as one byte of a request, and the message about it hundreds. The first errors keep their
/// messages, and later ones have only their codes.
package struct ErrorMessageBudget: Sendable {
    private var bytesLeft = 64 << 10

    package init() {}

    /// Counts the message, and returns whether the response has space for it.
    package mutating func admits(_ message: String) -> Bool {
        guard bytesLeft > 0 else { return false }
        bytesLeft -= message.utf8.count
        return true
    }

    /// Returns the message, or a short substitute if the response has no space for it.
    package mutating func limit(_ message: String) -> String {
        admits(message) ? message : "details omitted"
    }
}
