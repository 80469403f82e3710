package import Essentials

/// Classifies callers and methods for the memory budget (X1, X2).
extension Authenticator {
    package func isUnauthenticated(_ caller: Caller) -> Bool {
        caller.authentication == .unauthenticated && requiresAuthentication(caller)
    }

    func isNodeMethod(_ path: String) -> Bool {
        if case .nodes = MethodAccess.of(path) { true } else { false }
    }
}
