#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// The file of shared secrets with which the nodes of a cluster authenticate each other.
package enum ClusterSecrets {
    /// Reads one secret per line.
    ///
    /// A node sends the first secret and accepts all of them, which allows a rolling rotation.
    package static func read(_ path: String) throws(ConfigurationError) -> [String] {
        let secrets = try readFile(path).split(whereSeparator: \.isNewline).map {
            $0.trimmingWhitespace
        }
        let areUsable = secrets.allSatisfy { secret in
            (16...1024).contains(secret.utf8.count)
                && secret.utf8.allSatisfy { (0x21...0x7e).contains($0) }
        }
        guard areUsable, !secrets.isEmpty else {
            throw .unreadableFile(
                path: path,
                reason: "each line must be a secret of at least 16 characters without spaces; "
                    + "`millrace storage create-secret FILE` creates such a file")
        }
        return secrets
    }

    /// Returns whether users other than the owner can read or write the file.
    ///
    /// Group access is ignored if this process needs it to read another user's file, as in a Kubernetes volume.
    package static func isAccessibleToOthers(_ path: String) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else { return false }
        let needsGroup = geteuid() != 0 && status.st_uid != geteuid()
        return status.st_mode & (needsGroup ? 0o006 : 0o066) != 0
    }
}
