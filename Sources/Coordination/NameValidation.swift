package import Essentials

/// The maximum length of a group, member, instance or transactional id, in UTF-8 bytes.
private let maxNameBytes = 255

extension Unicode.Scalar {
    /// Whether this is a C0 or C1 control character, which is unsafe in terminals and logs.
    package var isControl: Bool { value < 0x20 || (0x7f...0x9f).contains(value) }
}

/// - Throws: `INVALID_GROUP_ID`.
package func checkGroupName(_ name: String) throws(Failure) {
    guard !name.isEmpty else {
        throw Failure(.invalidGroupID, "the group id must not be empty")
    }
    guard isValidName(name) else {
        throw Failure(
            .invalidGroupID,
            "a group id must have at most \(maxNameBytes) bytes and no control characters")
    }
}

/// - Throws: `INVALID_REQUEST`.
package func checkMemberNames(_ names: String?...) throws(Failure) {
    for case let name? in names where !isValidName(name) {
        throw Failure(
            .invalidRequest,
            "member ids, instance ids, rack names and assignor names must have at most "
                + "\(maxNameBytes) bytes and no control characters")
    }
}

/// - Throws: `INVALID_REQUEST`.
package func checkTransactionalID(_ id: String) throws(Failure) {
    guard !id.isEmpty, isValidName(id) else {
        throw Failure(
            .invalidRequest,
            "a transactional id must have 1 to \(maxNameBytes) bytes and no control characters"
        )
    }
}

private func isValidName(_ name: String) -> Bool {
    name.utf8.count <= maxNameBytes && !name.unicodeScalars.contains(where: \.isControl)
}

/// Returns the internal topic partition whose leader coordinates a group or transactional id.
///
/// Like Kafka, it uses the Java hash code of the name.
package func coordinatingPartition(of name: String, count: Int) -> Int32 {
    var hash: Int32 = 0
    for unit in name.utf16 { hash = hash &* 31 &+ Int32(unit) }
    // Kafka maps `Int32.min`, which has no absolute value, to 0.
    return hash == .min ? 0 : Int32(Int(abs(hash)) % count)
}
