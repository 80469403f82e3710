import Essentials
import HTTP2

/// A request's header fields, parsed in one pass.
struct RequestHead {
    enum ContentType {
        case grpc
        case grpcJSON
        case json
        case protobuf
        case missing
        case other
    }

    enum Method {
        case get
        case head
        case post
        case other
    }

    var route: Route?
    var method = Method.other
    var contentType = ContentType.missing
    var timeout: Duration?
    var isTimeoutMalformed = false
    /// The request's body, or its messages, are compressed.
    var isCompressed = false
    var contentLength: Int?
    var trace: TraceContext?
    var authorization: String?
    var clientID: String?
    /// Whether all values pass `String.isCheapToCompare`.
    var isCheapToCompare = true

    private static func isASCII(_ bytes: UnsafeRawBufferPointer) -> Bool {
        var bits: UInt64 = 0
        for index in 0..<bytes.count / 8 {
            bits |= bytes.loadUnaligned(fromByteOffset: index * 8, as: UInt64.self)
        }
        for byte in bytes.suffix(bytes.count % 8) { bits |= UInt64(byte) }
        return bits & 0x8080_8080_8080_8080 == 0
    }

    init(_ headers: HTTP2Headers, routes: RouteTable) {
        // One byte of HPACK can expand to kilobytes, so the slow check of non-ASCII text is limited (X4).
        var checkableBytes = 2 << 10
        headers.forEach { name, value in
            // Cookies are never read, and a browser sends those of other applications on the same host.
            if value.count > 256, !Self.isASCII(value), !name.elementsEqual("cookie".utf8) {
                checkableBytes -= value.count
                guard checkableBytes >= 0, String(decoding: value, as: UTF8.self).isCheapToCompare
                else {
                    isCheapToCompare = false
                    return
                }
            }
            // The length alone distinguishes most names.
            switch name.count {
            case 5 where Name.path.matches(name):
                route = routes.find(value)
            case 7 where Name.method.matches(name):
                method = Self.method(value)
            case 9 where Name.clientID.matches(name):
                clientID = String(decoding: value, as: UTF8.self)
            case 11 where Name.traceParent.matches(name):
                trace = TraceContext(String(decoding: value, as: UTF8.self))
            case 12:
                if Name.contentType.matches(name) {
                    contentType = Self.contentType(value)
                } else if Name.grpcTimeout.matches(name) {
                    timeout = Self.grpcTimeout(value)
                    isTimeoutMalformed = timeout == nil
                }
            case 13 where Name.grpcEncoding.matches(name):
                isCompressed = isCompressed || !Name.identity.matches(value)
            case 13 where Name.authorization.matches(name):
                authorization = String(decoding: value, as: UTF8.self)
            case 14 where Name.contentLength.matches(name):
                contentLength = Self.number(value)
            case 16 where Name.contentEncoding.matches(name):
                isCompressed = isCompressed || !Name.identity.matches(value)
            case 18 where Name.connectTimeout.matches(name):
                timeout = Self.number(value).map { .milliseconds($0) }
                isTimeoutMalformed = timeout == nil
            default:
                break
            }
        }
    }

    var isGRPC: Bool { contentType == .grpc || contentType == .grpcJSON }

    private static func method(_ value: UnsafeRawBufferPointer) -> Method {
        if Name.post.matches(value) { return .post }
        if Name.get.matches(value) { return .get }
        return Name.head.matches(value) ? .head : .other
    }

    private static func contentType(_ value: UnsafeRawBufferPointer) -> ContentType {
        let type = value.prefix { $0 != UInt8(ascii: ";") && $0 != UInt8(ascii: " ") }
        let bytes = UnsafeRawBufferPointer(rebasing: type)
        switch bytes.count {
        case 16 where Name.grpc.matches(bytes): return .grpc
        case 16 where Name.json.matches(bytes): return .json
        case 17 where Name.proto.matches(bytes): return .protobuf
        case 21 where Name.grpcJSON.matches(bytes): return .grpcJSON
        case 22 where Name.grpcProto.matches(bytes): return .grpc
        default: return .other
        }
    }

    /// A decimal number of at most ten digits; `nil` for anything else.
    private static func number(_ digits: some Collection<UInt8>) -> Int? {
        guard !digits.isEmpty, digits.count <= 10 else { return nil }
        var number = 0
        for digit in digits {
            guard (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(digit) else { return nil }
            number = number * 10 + Int(digit - UInt8(ascii: "0"))
        }
        return number
    }

    /// gRPC's timeout: at most eight digits and a unit.
    private static func grpcTimeout(_ value: UnsafeRawBufferPointer) -> Duration? {
        guard let unit = value.last, value.count <= 9, let count = number(value.dropLast()) else {
            return nil
        }
        switch unit {
        case UInt8(ascii: "H"): return .seconds(count * 3600)
        case UInt8(ascii: "M"): return .seconds(count * 60)
        case UInt8(ascii: "S"): return .seconds(count)
        case UInt8(ascii: "m"): return .milliseconds(count)
        case UInt8(ascii: "u"): return .microseconds(count)
        case UInt8(ascii: "n"): return .nanoseconds(count)
        default: return nil
        }
    }
}

/// A header name or value to compare with, byte for byte.
private struct Name: Sendable {
    let text: StaticString

    static var path: Name { Name(text: ":path") }
    static var method: Name { Name(text: ":method") }
    static var post: Name { Name(text: "POST") }
    static var get: Name { Name(text: "GET") }
    static var head: Name { Name(text: "HEAD") }
    static var clientID: Name { Name(text: "client-id") }
    static var authorization: Name { Name(text: "authorization") }
    static var traceParent: Name { Name(text: "traceparent") }
    static var contentType: Name { Name(text: "content-type") }
    static var contentLength: Name { Name(text: "content-length") }
    static var contentEncoding: Name { Name(text: "content-encoding") }
    static var grpcTimeout: Name { Name(text: "grpc-timeout") }
    static var grpcEncoding: Name { Name(text: "grpc-encoding") }
    static var connectTimeout: Name { Name(text: "connect-timeout-ms") }
    static var identity: Name { Name(text: "identity") }
    static var grpc: Name { Name(text: "application/grpc") }
    static var grpcProto: Name { Name(text: "application/grpc+proto") }
    static var grpcJSON: Name { Name(text: "application/grpc+json") }
    static var json: Name { Name(text: "application/json") }
    static var proto: Name { Name(text: "application/proto") }

    func matches(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count == text.utf8CodeUnitCount else { return false }
        return text.withUTF8Buffer { $0.elementsEqual(bytes) }
    }
}
