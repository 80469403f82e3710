import Essentials
import HTTP2

/// Builds the header fields of a client's requests to one address.
struct ClientHeaders {
    private static let maxTemplates = 256

    private let address: String
    private let credentials: CallCredentials
    /// The unchanging header fields of each method.
    private var templates: [String: HTTP2Headers] = [:]

    init(address: String, credentials: CallCredentials) {
        self.address = address
        self.credentials = credentials
    }

    /// - Parameter proof: the `authorization` header that the connection's handshake has established, if any.
    mutating func fields(of call: ClientCall, proof: String?) -> HTTP2Headers {
        var list = template(call.path, call.encoding)
        if let timeout = call.timeout {
            let milliseconds = max(1, min(timeout.milliseconds, 99_999_999))
            switch call.encoding {
            case .protobuf: list.add("grpc-timeout", "\(milliseconds)m")
            case .json: list.add("connect-timeout-ms", "\(milliseconds)")
            }
        }
        if let authorization = proof ?? credentials.authorization?() {
            list.add("authorization", authorization)
        }
        for (name, value) in call.headers {
            list.add(name.lowercased(), value)
        }
        return list
    }

    private mutating func template(_ path: String, _ encoding: PayloadEncoding) -> HTTP2Headers {
        if encoding == .protobuf, let list = templates[path] { return list }
        var list = HTTP2Headers()
        list.reserve(fields: 10, bytes: 256)
        list.add(":method", "POST")
        list.add(":scheme", credentials.tls == nil ? "http" : "https")
        list.add(":authority", address)
        list.add(":path", path)
        if !credentials.clientID.isEmpty {
            list.add(CallCredentials.clientIDHeader, credentials.clientID)
        }
        switch encoding {
        case .protobuf:
            list.add("content-type", "application/grpc+proto")
            list.add("te", "trailers")
            if templates.count < Self.maxTemplates { templates[path] = list }
        case .json:
            list.add("content-type", "application/json")
        }
        return list
    }
}
