import Coordination
package import Essentials
import FoundationEssentials
import RPC

extension Principal {
    fileprivate static let forwardingHeaderName = "millrace-forwarded-principal"

    /// The header that names the client of a forwarded request, in Base64 because a name may contain any character.
    package var forwardingHeader: (String, String) {
        (Self.forwardingHeaderName, Data(asQuotaOwner.name.utf8).base64EncodedString())
    }
}

extension ServerCall {
    /// The caller as services see it: a forwarding node keeps its permissions, but takes its client's principal.
    ///
    /// X5: state is charged to the client. Only nodes are trusted with the header; 0.9.0 nodes send none and are
    /// charged themselves.
    package var origin: Caller {
        guard caller.isNode, let text = header(Principal.forwardingHeaderName),
            let name = Data(base64Encoded: text)
        else { return caller }
        return caller.authenticated(
            as: Principal(name: String(decoding: name, as: UTF8.self)), by: .node)
    }
}
