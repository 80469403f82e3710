import Glibc

/// Returns this process's environment variables.
package func processEnvironment() -> [String: String] {
    var variables: [String: String] = [:]
    var entry = environ
    while let pointer = entry.pointee {
        let text = String(cString: pointer)
        if let separator = text.firstIndex(of: "=") {
            variables[String(text[..<separator])] = String(text[text.index(after: separator)...])
        }
        entry += 1
    }
    return variables
}

/// Returns the system's description of an `errno` value.
package func systemMessage(_ code: Int32) -> String {
    String(cString: strerror(code))
}

/// Reads a small text file, which may also be a pipe or a file in /proc.
package func readText(of path: String) throws(CommandFailure) -> String {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
        throw CommandFailure("can't read \(path): \(systemMessage(errno))")
    }
    defer { close(descriptor) }
    var content: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 16_384)
    while true {
        let count = read(descriptor, &chunk, chunk.count)
        if count == 0 { return String(decoding: content, as: UTF8.self) }
        if count > 0 {
            content += chunk[..<count]
        } else if errno != EINTR {
            throw CommandFailure("can't read \(path): \(systemMessage(errno))")
        }
    }
}

/// Replaces a file atomically, so that readers see either the old or the new contents.
package func writeAtomically(_ text: String, to path: String) throws(CommandFailure) {
    let temporary = path + ".tmp"
    let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
    guard descriptor >= 0 else {
        throw CommandFailure("can't create \(temporary): \(systemMessage(errno))")
    }
    let failure = writeAll(Array(text.utf8), to: descriptor)
    close(descriptor)
    if let failure { throw CommandFailure("can't write \(temporary): \(systemMessage(failure))") }
    guard rename(temporary, path) == 0 else {
        throw CommandFailure("can't rename \(temporary): \(systemMessage(errno))")
    }
}

/// Creates a directory and any missing parents, like `mkdir -p`.
package func makeDirectories(_ path: String) throws(CommandFailure) {
    var prefix = path.hasPrefix("/") ? "/" : ""
    for component in path.split(separator: "/") {
        prefix += component
        if mkdir(prefix, 0o755) != 0, errno != EEXIST {
            throw CommandFailure("can't create directory \(prefix): \(systemMessage(errno))")
        }
        prefix += "/"
    }
}
