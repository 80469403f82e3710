import Essentials
import FoundationEssentials
import NIOCore
import SwiftProtobuf

/// The protobuf descriptors of the public API, by file name and by symbol.
struct DescriptorIndex: Sendable {
    /// Built on first use.
    static let shared = DescriptorIndex()

    /// The full names of all services, such as `millrace.v1.Broker`.
    private(set) var services: Set<String> = []
    /// For each file name, the encoded `FileDescriptorProto` of the file, followed by those of its transitive imports.
    private(set) var descriptors: [String: [ByteBuffer]] = [:]
    /// The name of the file that declares each fully qualified symbol.
    private(set) var fileNames: [String: String] = [:]

    private init() {
        do {
            let bytes = [UInt8](Data(base64Encoded: Self.encodedFiles) ?? Data())
            for file in try Google_Protobuf_FileDescriptorSet(serializedBytes: bytes).file {
                try add(file)
            }
        } catch {
            invariant(false, "the embedded descriptors are invalid: \(error)")
        }
    }

    private mutating func add(_ file: Google_Protobuf_FileDescriptorProto) throws {
        let bytes: [UInt8] = try file.serializedBytes()
        var needed = [ByteBuffer(bytes: bytes)]
        for name in file.dependency {
            let imported = descriptors[name, default: []].filter { !needed.contains($0) }
            needed += imported
        }
        descriptors[file.name] = needed

        var symbols = file.messageType.flatMap(Self.symbols(ofMessage:))
        symbols += file.enumType.flatMap(Self.symbols(ofEnum:))
        for service in file.service {
            services.insert("\(file.package).\(service.name)")
            symbols.append(service.name)
            symbols += service.method.map { "\(service.name).\($0.name)" }
        }
        for symbol in symbols { fileNames["\(file.package).\(symbol)"] = file.name }
    }

    private static func symbols(ofMessage message: Google_Protobuf_DescriptorProto) -> [String] {
        var members = message.field.map(\.name) + message.oneofDecl.map(\.name)
        members += message.nestedType.flatMap(symbols(ofMessage:))
        members += message.enumType.flatMap(symbols(ofEnum:))
        return [message.name] + members.map { "\(message.name).\($0)" }
    }

    /// In protobuf, the values of an enum are in the same scope as the enum itself.
    private static func symbols(ofEnum type: Google_Protobuf_EnumDescriptorProto) -> [String] {
        [type.name] + type.value.map(\.name)
    }
}
