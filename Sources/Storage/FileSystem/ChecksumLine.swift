import Records

/// The last line of a small text file, with a checksum of everything before it.
///
/// Files from earlier releases lack the line and are still accepted.
struct ChecksumLine {
    /// The prefix before the checksum's eight hex digits.
    let key: String

    /// Returns `text` followed by its checksum line.
    func appending(to text: String) -> [UInt8] {
        let bytes = Array(text.utf8)
        return bytes + Array("\(key)\(Self.checksum(bytes[...]))\n".utf8)
    }

    /// Returns the content before the checksum line and whether the line exists, or `nil` on a checksum mismatch.
    func content(of file: [UInt8]) -> (bytes: ArraySlice<UInt8>, isChecked: Bool)? {
        let lineBreak = UInt8(ascii: "\n")
        let start = (file.dropLast().lastIndex(of: lineBreak) ?? -1) + 1
        guard file[start...].starts(with: key.utf8) else { return (file[...], false) }
        let content = file[..<start]
        let expected = Array("\(key)\(Self.checksum(content))\n".utf8)
        return file[start...].elementsEqual(expected) ? (content, true) : nil
    }

    private static func checksum(_ bytes: ArraySlice<UInt8>) -> String {
        let digits = String(bytes.withUnsafeBytes { CRC32C.checksum($0) }, radix: 16)
        return String(repeating: "0", count: max(0, 8 - digits.utf8.count)) + digits
    }
}
