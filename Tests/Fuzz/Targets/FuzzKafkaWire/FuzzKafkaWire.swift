import CLibFuzzer
import Essentials
import KafkaWire
import NIOCore

@main
enum FuzzKafkaWire {
    static func main() {
        var count = CommandLine.argc
        var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv
        _ = LLVMFuzzerRunDriver(&count, &arguments, fuzz)
    }
}

/// Reads the input as a request, header and all; and what follows its header as a response of the same version.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    var input = ByteBuffer(bytes: UnsafeRawBufferPointer(start: data, count: count))
    guard let header = try? KafkaRequestHeader(from: &input),
        let api = Kafka.apis.first(where: { $0.key == header.apiKey }),
        api.versions.contains(header.version)
    else { return 0 }
    api.check(input, header)
    return 0
}

extension KafkaAPI {
    /// Checks that re-encoding is stable after the first round trip.
    fileprivate static func check(_ body: ByteBuffer, _ header: KafkaRequestHeader) {
        let version = header.version
        if let request = try? request(from: body, version: version) {
            let once = whole(request, header)
            var rest = once
            let again = try? KafkaRequestHeader(from: &rest)
            invariant(again == header, "the header changes")
            let read = try? self.request(from: rest, version: version)
            invariant(read.map { whole($0, header) } == once, "a request changes")
        }
        if let (_, response) = try? response(from: body, version: version) {
            let once = whole(frame(response, version: version, correlationID: 1))
            let read = try? self.response(from: once, version: version).response
            let twice = read.map { whole(frame($0, version: version, correlationID: 1)) }
            invariant(twice == once, "a response changes")
        }
    }

    private static func whole(_ request: Request, _ header: KafkaRequestHeader) -> ByteBuffer {
        whole(
            frame(
                request, version: header.version, correlationID: header.correlationID,
                clientID: header.clientID))
    }

    /// The frame without its length.
    private static func whole(_ pieces: [ByteBuffer]) -> ByteBuffer {
        var frame = ByteBuffer()
        for piece in pieces { frame.writeImmutableBuffer(piece) }
        frame.moveReaderIndex(forwardBy: 4)
        return frame
    }
}
