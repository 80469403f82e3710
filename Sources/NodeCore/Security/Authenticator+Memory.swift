package import Essentials

/// What the memory budget needs to know of callers and methods.
extension Authenticator {
    package func isUnauthenticated(_ caller: Caller) -> Bool {
        caller.proof == .unproved && mustSignIn(caller)
    }

    func isNodeMethod(_ path: String) -> Bool {
        if case .nodes = MethodAccess.of(path) { true } else { false }
    }
}
