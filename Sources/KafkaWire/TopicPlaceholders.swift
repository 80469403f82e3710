/// Short substitutes for invalid topic names in a request (X4: no long name is hashed for each list element).
///
/// A topic name is hashed, authorized and quoted once per partition in the request. To keep that cheap, handlers get a
/// placeholder for a name that is too long or not ASCII. The placeholder is invalid too, so the client gets the same
/// error codes as from Kafka, and the response has the original name.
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
