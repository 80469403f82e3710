import Essentials
import NIOCore
package import RPC
import Synchronization

/// gRPC server reflection, with which tools such as grpcurl discover the public API.
///
/// The messages are declared in `Protocols/grpc/reflection`. They are encoded by hand, so that all responses share the
/// buffers of the descriptors.
package struct ReflectionService: Sendable {
    /// The cases of `ServerReflectionRequest.message_request`, by field number.
    private enum Query: Int {
        case fileByName = 3
        case fileContainingSymbol = 4
        case fileContainingExtension = 5
        case extensionNumbers = 6
        case services = 7
    }

    /// The fields of `ServerReflectionResponse`.
    private enum ResponseField {
        static let validHost = 1
        static let originalRequest = 2
        static let files = 4
        static let extensionNumbers = 5
        static let services = 6
        static let error = 7
    }

    static let paths = ["v1", "v1alpha"].map {
        "/grpc.reflection.\($0).ServerReflection/ServerReflectionInfo"
    }

    private static let maxRequestBytes = 1 << 10
    /// A stream fails if it sends a request while this many bytes of its responses are unsent.
    private static let maxQueuedBytes = 1 << 20
    /// A node serves 200 requests per second, in bursts of up to 1,000.
    private static let requestCost = Duration.milliseconds(5)
    private static let maxDebt = Duration.seconds(5)
    /// Quotas count a stream only once, and a single read from a socket can hold enough requests to stall its event loop.
    private static let rateLimit = Mutex(TokenBucket())

    /// The first component of every path that this node serves, which for a method is its service.
    private let servedServices: Set<String>

    /// Registers both versions of the service; they list the public services that `router` has so far.
    package static func register(in router: inout Router) {
        let servedServices = (router.paths + paths).map {
            String($0.dropFirst().prefix { $0 != "/" })
        }
        let service = ReflectionService(servedServices: Set(servedServices))
        for path in paths {
            router.registerBidirectional(path, maxRequestBytes: maxRequestBytes) { call in
                guard call.isGRPC else {
                    return call.fail(
                        Failure(
                            status: .unimplemented,
                            "server reflection needs a gRPC client, such as grpcurl"))
                }
                call.onMessage = { service.handle($0, of: call) }
                service.handle(call.request, of: call)
            }
        }
    }

    private static func admitRequest() -> Bool {
        let now = SystemClock.now
        return rateLimit.withLock { bucket in
            guard bucket.debt(now: now) < maxDebt else { return false }
            bucket.take(requestCost, now: now)
            return true
        }
    }

    private func handle(_ request: ByteBuffer, of call: ServerCall) {
        guard call.queuedBytes < Self.maxQueuedBytes, Self.admitRequest() else {
            return call.fail(
                Failure(
                    status: .resourceExhausted,
                    "too many reflection requests; retry later, and read each response before the next request"
                ))
        }
        var host = ByteBuffer()
        var last: (query: Query, argument: ByteBuffer)?
        var reader = ProtobufReader(request)
        while let (number, value) = reader.nextField() {
            guard case .bytes(let bytes) = value else { continue }
            if number == 1 { host = bytes }
            if let query = Query(rawValue: number) { last = (query, bytes) }
        }
        guard !reader.isMalformed, let last else {
            return call.fail(
                Failure(
                    .invalidRequest,
                    "the request is not a ServerReflectionRequest with a message_request"))
        }
        let echo =
            field(ResponseField.validHost, [host]) + field(ResponseField.originalRequest, [request])
        call.send(joiningSmall(echo + result(of: last.query, last.argument)))
    }

    /// Returns the encoded `message_response`.
    private func result(of query: Query, _ argument: ByteBuffer) -> [ByteBuffer] {
        let index = DescriptorIndex.shared
        // All names are ASCII, and other text can be expensive to hash.
        let isASCII = argument.readableBytesView.allSatisfy { $0 < 0x80 }
        let name = isASCII ? String(buffer: argument) : ""
        switch query {
        case .fileByName, .fileContainingSymbol:
            let file = query == .fileByName ? name : index.fileNames[name]
            guard let file, let descriptors = index.descriptors[file] else {
                return notFound("the public API has no such file or symbol")
            }
            return field(ResponseField.files, descriptors.flatMap { field(1, [$0]) })
        case .fileContainingExtension:
            return notFound("the public API has no extensions")
        case .extensionNumbers:
            guard index.fileNames[name] != nil else {
                return notFound("the public API has no such type")
            }
            return field(ResponseField.extensionNumbers, field(1, [argument]))
        case .services:
            let names = index.services.intersection(servedServices).sorted()
            return field(
                ResponseField.services,
                names.flatMap { field(1, field(1, [ByteBuffer(string: $0)])) })
        }
    }

    /// Returns an `ErrorResponse`, after which the stream stays open.
    private func notFound(_ message: String) -> [ByteBuffer] {
        var code = ByteBuffer()
        code.writeProtobufField(1, varint: Int64(Failure.Status.notFound.rawValue))
        return field(ResponseField.error, [code] + field(2, [ByteBuffer(string: message)]))
    }

    /// Joins adjacent small buffers, whose overhead the memory budget would not count.
    private func joiningSmall(_ buffers: [ByteBuffer]) -> [ByteBuffer] {
        buffers.reduce(into: []) { joined, buffer in
            if let last = joined.indices.last,
                joined[last].readableBytes + buffer.readableBytes <= 1_024
            {
                joined[last].writeImmutableBuffer(buffer)
            } else {
                joined.append(buffer)
            }
        }
    }

    /// Encodes a length-delimited field without copying its content.
    private func field(_ number: Int, _ content: [ByteBuffer]) -> [ByteBuffer] {
        var head = ByteBuffer()
        head.writeProtobufHead(number, length: content.reduce(0) { $0 + $1.readableBytes })
        return [head] + content
    }
}
