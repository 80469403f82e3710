/// The source of a setting's value, for error messages.
package enum ConfigurationOrigin: Hashable, Sendable, CustomStringConvertible {
    case builtIn
    case file(path: String, line: Int)
    case environment(variable: String)
    case commandLine(argument: String)

    package var description: String {
        switch self {
        case .builtIn: "default"
        case .file(let path, let line): "\(path):\(line)"
        case .environment(let variable): "environment variable \(variable)"
        case .commandLine(let argument): "--set \(argument)"
        }
    }
}

/// An invalid node configuration, printed as one line per problem with the location and the fix.
package enum ConfigurationError: Error, Hashable, Sendable {
    case unreadableFile(path: String, reason: String)
    /// A line or `--set` argument that is not of the form `key=value`.
    case malformed(ConfigurationOrigin, text: String)
    case unknownKey(String, at: ConfigurationOrigin, nearest: String?)
    case duplicateKey(String, at: ConfigurationOrigin, firstLine: Int)
    case invalidValue(String, key: String, at: ConfigurationOrigin, expected: String)
    case missingKey(String, fix: String)
    /// Settings that are valid individually but conflict, with the origin of the one to change.
    case conflict(at: ConfigurationOrigin, problem: String, fix: String)
    /// A setting of Kafka that can neither be applied nor safely ignored.
    case unsupportedKey(String, at: ConfigurationOrigin, advice: String)
    case several([ConfigurationError])

    /// Throws all of `problems` as one error, unless there are none.
    static func throwIfAny(_ problems: [ConfigurationError]) throws(ConfigurationError) {
        if let first = problems.first { throw problems.count == 1 ? first : .several(problems) }
    }
}

extension ConfigurationError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .unreadableFile(let path, let reason):
            "\(path): can't read the configuration: \(reason); give an existing file with --config"
        case .malformed(let origin, let text):
            "\(origin): '\(text.prefix(80))' is not a setting; write key=value"
        case .unknownKey(let key, let origin, let nearest?):
            "\(origin): unknown key '\(key)'; did you mean '\(nearest)'?"
        case .unknownKey(let key, let origin, nil):
            "\(origin): unknown key '\(key)'; `millrace config` lists every key"
        case .duplicateKey(let key, let origin, let firstLine):
            "\(origin): '\(key)' was already set in line \(firstLine); remove one of the two"
        case .invalidValue(let value, let key, let origin, let expected):
            "\(origin): \(key) can't be '\(value.prefix(80))'; use \(expected)"
        case .missingKey(let key, let fix):
            "\(key) is not set; \(fix)"
        case .conflict(let origin, let problem, let fix):
            "\(origin): \(problem); \(fix)"
        case .unsupportedKey(let key, let origin, let advice):
            "\(origin): \(key) can't be applied: \(advice) (see `millrace config import`)"
        case .several(let problems):
            "the configuration has \(problems.count) problems:"
                + problems.map { "\n  \($0)" }.joined()
        }
    }
}
