package import Essentials

/// The maximum length of a group id or transactional id, in UTF-8 bytes, as in Kafka.
private let maxIDBytes = RequestCost.maxStringBytes
/// The maximum length of names that are repeated for each assigned partition or acquired record.
private let maxNameBytes = 1_024

/// The cost of a long group id or transactional id, which is repeated for each offset, member or partition.
extension String {
    /// The bytes that each repetition is charged in addition to the usual estimates (X5).
    package var longIDOverhead: Int { Swift.max(0, utf8.count - 255) }

    /// X4: the most repetitions in one request or group; Kafka limits them by the size of a record batch.
    package var maxRepetitions: Int { longIDOverhead == 0 ? .max : (4 << 20) / longIDOverhead }

    /// - Parameter items: what repeats this id, in the plural.
    /// - Throws: a failure with `code` if `count` exceeds `maxRepetitions`.
    package func checkRepetitions(_ count: Int, of items: String, else code: ErrorCode)
        throws(Failure)
    {
        guard count > maxRepetitions else { return }
        throw Failure(
            code,
            "an id of \(utf8.count) bytes allows at most \(maxRepetitions) \(items); use a shorter id"
        )
    }
}

extension Unicode.Scalar {
    /// Whether this is a C0 or C1 control character, which is unsafe in terminals and logs.
    package var isControl: Bool { value < 0x20 || (0x7f...0x9f).contains(value) }
}

/// - Throws: `INVALID_GROUP_ID`.
package func checkGroupName(_ name: String) throws(Failure) {
    try checkGroupName(name, maxBytes: maxIDBytes)
}

/// - Throws: `INVALID_GROUP_ID`.
package func checkShareGroupName(_ name: String) throws(Failure) {
    try checkGroupName(name, maxBytes: maxNameBytes)
}

private func checkGroupName(_ name: String, maxBytes: Int) throws(Failure) {
    guard !name.isEmpty else {
        throw Failure(.invalidGroupID, "the group id must not be empty")
    }
    guard isValidName(name, maxBytes: maxBytes) else {
        throw Failure(
            .invalidGroupID,
            "the group id must have at most \(maxBytes) bytes and no control characters")
    }
}

/// - Throws: `INVALID_REQUEST`.
package func checkMemberNames(_ names: String?...) throws(Failure) {
    for case let name? in names where !isValidName(name, maxBytes: maxNameBytes) {
        throw Failure(
            .invalidRequest,
            "member ids, instance ids, rack names and assignor names must have at most "
                + "\(maxNameBytes) bytes and no control characters")
    }
}

/// - Throws: `INVALID_REQUEST`.
package func checkTransactionalID(_ id: String) throws(Failure) {
    guard !id.isEmpty, isValidName(id, maxBytes: maxIDBytes) else {
        throw Failure(
            .invalidRequest,
            "a transactional id must have 1 to \(maxIDBytes) bytes and no control characters"
        )
    }
}

private func isValidName(_ name: String, maxBytes: Int) -> Bool {
    name.utf8.count <= maxBytes && !name.unicodeScalars.contains(where: \.isControl)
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
