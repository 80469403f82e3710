import Coordination
package import Essentials
import FoundationEssentials
import RPC

extension Principal {
    fileprivate static let forwardingHeaderName = "millrace-forwarded-principal"

    /// The header by which a node says whose request it forwards, so that this principal is charged for what it creates.
    ///
    /// The name is in Base64, because it may have any character.
    package var forwardingHeader: (String, String) {
        (Self.forwardingHeaderName, Data(asOwner.name.utf8).base64EncodedString())
    }
}

extension ServerCall {
    /// The caller for services: a node that forwards a request keeps its permissions, but has its client's principal.
    ///
    /// Only nodes are believed. Those of release 0.9.0 name no principal, and are charged themselves.
    package var origin: Caller {
        guard caller.isNode, let text = header(Principal.forwardingHeaderName),
            let name = Data(base64Encoded: text)
        else { return caller }
        return caller.known(as: Principal(name: String(decoding: name, as: UTF8.self)), by: .node)
    }
}
