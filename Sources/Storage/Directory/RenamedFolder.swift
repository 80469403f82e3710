/// The kinds of renamed partition folders, such as `topic-0.4fzyo82mvyr.delete`.
///
/// A name consists of the original name, a unique part, and the kind's suffix.
enum RenamedFolder: String, CaseIterable {
    /// The log is deleted, and its files are to be removed.
    case deleted = ".delete"
    /// An incomplete copy from another log directory.
    case future = ".future"
    /// A quarantined log, which no partition uses but which can be restored.
    case stray = ".stray"

    /// A new name for `folder`.
    func name(for folder: String) -> String {
        let unique = String(UInt64.random(in: .min ... .max), radix: 36)
        return "\(Self.stem(for: folder)).\(unique)\(rawValue)"
    }

    func matches(_ name: String) -> Bool { name.hasSuffix(rawValue) }

    /// Returns the prefix that identifies `folder` in its new names.
    ///
    /// A long name is truncated to stay within the file name limit, and a hash keeps it unique.
    static func stem(for folder: String) -> String {
        guard folder.utf8.count > 200 else { return folder }
        // FNV-1a; it has to be the same in every process.
        let hash = folder.utf8.reduce(0xcbf2_9ce4_8422_2325 as UInt64) { hash, byte in
            (hash ^ UInt64(byte)) &* 0x100_0000_01b3
        }
        var name = folder
        while name.utf8.count > 200 { name.removeLast() }
        // No topic has this character in its name.
        return "\(name)~\(String(hash, radix: 36))"
    }

    /// The stem of a new name.
    static func stem(of name: String) -> String {
        name.split(separator: ".", omittingEmptySubsequences: false)
            .dropLast(2).joined(separator: ".")
    }
}
