package import Essentials

extension ControllerState {
    /// The topic name of the metadata log.
    private static let reservedName = "__cluster_metadata"

    /// Rejects an invalid topic name.
    package static func checkName(_ name: String) throws(Failure) {
        func fail(_ reason: String) -> Failure {
            Failure(.invalidTopicException, reason)
        }
        if name.isEmpty { throw fail("a topic needs a name") }
        if name == "." || name == ".." { throw fail("a topic can't be named '\(name)'") }
        // Its first partition would share a directory with the metadata log.
        if name == Self.reservedName {
            throw fail("topic name '\(name)' is reserved; choose another")
        }
        guard name.utf8.count <= 249 else {
            throw fail(
                "a topic name may have at most 249 characters; this one has \(name.utf8.count)")
        }
        let isLegal = name.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."), UInt8(ascii: "_"),
                UInt8(ascii: "-"):
                true
            default: false
            }
        }
        guard isLegal else {
            throw fail("topic name '\(name)': use letters, digits, '.', '_' and '-' only")
        }
    }
}
