/// Short substitutes for the names in a request that no topic can have (X4).
///
/// A topic's name is hashed, authorized and quoted once for each of its partitions in the request. So that this is cheap,
/// handlers get a placeholder for a name that is too long or not ASCII. No topic has that name either, so the client gets
/// the same error codes, as it does from Kafka, and the response has the original name again.
package struct TopicPlaceholders: Sendable {
    private static let maxNameBytes = 249
    private static let keptBytes = 64

    private var originals: [String: String] = [:]

    package init() {}

    /// Returns the name itself, or a new placeholder for it.
    mutating func substitute(_ name: String) -> String {
        guard name.utf8.count > Self.maxNameBytes || name.utf8.contains(where: { $0 >= 0x80 })
        else { return name }
        let start = name.utf8.prefix(Self.keptBytes).map { $0 < 0x80 ? $0 : UInt8(ascii: "?") }
        let placeholder = "\(String(decoding: start, as: UTF8.self))...#\(originals.count)"
        originals[placeholder] = name
        return placeholder
    }

    /// Returns the original name the first time that it is called with a placeholder, and otherwise its argument.
    mutating func restore(_ name: String) -> String {
        originals.isEmpty ? name : originals.removeValue(forKey: name) ?? name
    }
}
