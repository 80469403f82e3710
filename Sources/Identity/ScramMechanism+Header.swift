package import Access
import Essentials

/// A SCRAM message in an HTTP header: the mechanism's name, a space, and the message in base64.
extension ScramMechanism {
    /// Bounds the state of an unauthenticated connection.
    private static let maxHeaderBytes = 4096

    package var headerPrefix: String { name + " " }

    package func header(with message: String) -> String {
        headerPrefix + Array(message.utf8).base64
    }

    /// Returns the empty string, which is not a valid message, if the header is malformed.
    package func message(in header: String) -> String {
        guard header.utf8.count <= Self.maxHeaderBytes,
            let digits = header.removingBytes(ofPrefix: headerPrefix),
            let bytes = [UInt8](base64: digits)
        else { return "" }
        let message = String(decoding: bytes, as: UTF8.self)
        return message.isCheapToCompare ? message : ""
    }
}
