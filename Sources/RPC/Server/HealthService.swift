import NIOCore

/// `grpc.health.v1.Health/Check`, which reports SERVING whenever the process responds.
enum HealthService {
    static let checkPath = "/grpc.health.v1.Health/Check"

    @Sendable
    static func check(_ call: ServerCall) {
        switch call.encoding {
        // Field 1, `status`: 1 is SERVING.
        case .protobuf: call.respond([ByteBuffer(bytes: [0x08, 0x01])])
        case .json: call.respond([ByteBuffer(string: #"{"status":"SERVING"}"#)])
        }
    }
}
