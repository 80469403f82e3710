#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// The file with the secret by which the nodes of a cluster know each other.
package enum ClusterSecrets {
    /// Reads one secret from each line: a node sends the first and takes all, so that they can be replaced in steps.
    package static func read(_ path: String) throws(ConfigurationError) -> [String] {
        let secrets = try readFile(path).split(whereSeparator: \.isNewline).map {
            $0.trimmingBlanks
        }
        let areUsable = secrets.allSatisfy { secret in
            (16...1024).contains(secret.utf8.count)
                && secret.utf8.allSatisfy { (0x21...0x7e).contains($0) }
        }
        guard areUsable, !secrets.isEmpty else {
            throw .unreadableFile(
                path: path,
                reason: "each line has to be a secret of 16 characters or more, without spaces; "
                    + "`millrace storage create-secret FILE` creates such a file")
        }
        return secrets
    }

    /// Whether users other than the owner can read or write the file.
    ///
    /// Its group does not count where this process needs it to read a file of another owner, as in a Kubernetes volume.
    package static func isExposed(_ path: String) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else { return false }
        let needsGroup = geteuid() != 0 && status.st_uid != geteuid()
        return status.st_mode & (needsGroup ? 0o006 : 0o066) != 0
    }
}
