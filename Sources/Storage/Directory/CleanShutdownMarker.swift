import Essentials

/// The marker that a clean shutdown leaves in a log directory.
struct CleanShutdownMarker: Equatable {
    private static let header = "version=2"
    /// The version without `producers=` lines.
    private static let oldHeader = "version=1"
    private static let epochKey = "broker.epoch="
    private static let unrecoveredKey = "unsettled="
    private static let producersKey = "producers="
    private static let listKey = "closed.logs="
    private static let checksum = ChecksumLine(key: "crc32c=")

    /// `none` if the process was not a registered broker.
    var brokerEpoch = BrokerEpoch.none
    /// The folders of logs that still need recovery from an earlier crash.
    var unrecovered: Set<String> = []
    /// The folders of logs with producer state; `nil` if unknown.
    var withProducers: Set<String>?
    /// The checksum of the `ClosedLog` list written with the marker, if any.
    var listChecksum: UInt32?

    init(
        brokerEpoch: BrokerEpoch, unrecovered: Set<String>, withProducers: Set<String>?,
        listChecksum: UInt32? = nil
    ) {
        self.brokerEpoch = brokerEpoch
        self.unrecovered = unrecovered
        self.withProducers = withProducers
        self.listChecksum = listChecksum
    }

    /// `nil` if a folder name contains a line break.
    var encoded: [UInt8]? {
        guard
            unrecovered.union(withProducers ?? []).allSatisfy({
                !$0.utf8.contains(UInt8(ascii: "\n"))
            })
        else { return nil }
        var text =
            "\(withProducers == nil ? Self.oldHeader : Self.header)\n\(Self.epochKey)\(brokerEpoch.rawValue)\n"
        if let listChecksum { text += "\(Self.listKey)\(listChecksum)\n" }
        for folder in unrecovered.sorted() { text += "\(Self.unrecoveredKey)\(folder)\n" }
        for folder in withProducers?.sorted() ?? [] { text += "\(Self.producersKey)\(folder)\n" }
        return Self.checksum.appending(to: text)
    }

    /// Returns `nil` for a malformed or incomplete marker, which counts as none.
    init?(decoding bytes: [UInt8]) {
        guard bytes.last == UInt8(ascii: "\n"), let (content, _) = Self.checksum.content(of: bytes)
        else { return nil }
        let lines = content.dropLast().split(
            separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false
        ).map { String(decoding: $0, as: UTF8.self) }
        guard lines.first == Self.header || lines.first == Self.oldHeader else { return nil }
        withProducers = lines.first == Self.header ? [] : nil
        for line in lines.dropFirst() {
            if line.hasPrefix(Self.epochKey) {
                guard let epoch = Int64(line.dropFirst(Self.epochKey.count)) else { return nil }
                brokerEpoch = BrokerEpoch(epoch)
            } else if line.hasPrefix(Self.listKey) {
                guard let checksum = UInt32(line.dropFirst(Self.listKey.count)) else { return nil }
                listChecksum = checksum
            } else if line.hasPrefix(Self.unrecoveredKey) {
                unrecovered.insert(String(line.dropFirst(Self.unrecoveredKey.count)))
            } else if line.hasPrefix(Self.producersKey), withProducers != nil {
                withProducers?.insert(String(line.dropFirst(Self.producersKey.count)))
            } else {
                return nil
            }
        }
    }
}
