import Glibc

/// Deliberate bugs that verify that the cluster simulation detects safety violations in the client.
///
/// They are enabled by the environment variable `MILLRACE_TEST_BROKEN_RULE`, in debug builds only.
enum BrokenRule: String {
    /// A retried batch that may already be in the log gets new sequence numbers.
    case renumberUnknown
    /// A member keeps consuming after its lease has expired.
    case readWithoutLease

    #if DEBUG
        private static let enabled = getenv("MILLRACE_TEST_BROKEN_RULE").flatMap {
            BrokenRule(rawValue: String(cString: $0))
        }
    #endif

    var isEnabled: Bool {
        #if DEBUG
            self == Self.enabled
        #else
            false
        #endif
    }
}
