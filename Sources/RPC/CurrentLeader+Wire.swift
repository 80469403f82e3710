import Essentials
import NIOCore
import SwiftProtobuf

/// The leader hint of a failed call: a JSON object, in the gRPC trailer `millrace-leader` or in Connect's error
/// details.
extension CurrentLeader {
    static let trailer = "millrace-leader"

    var json: String {
        var buffer = ByteBuffer()
        buffer.writeString(#"{"id":\#(id),"epoch":\#(epoch),"host":"#)
        buffer.writeJSONString(host.utf8)
        buffer.writeString(#","port":\#(port)"#)
        if let topic { buffer.writeString(#","topic":"\#(topic)""#) }
        buffer.writeString("}")
        return String(buffer: buffer)
    }

    init?(json text: String) {
        guard let object = try? Google_Protobuf_Struct(jsonString: text) else { return nil }
        self.init(object)
    }

    /// Returns `nil` unless the object has a valid leader id, epoch and address.
    init?(_ object: Google_Protobuf_Struct) {
        func number(_ name: String) -> Int32? {
            object.fields[name].flatMap { Int32(exactly: $0.numberValue) }
        }
        guard let id = number("id"), id >= 0, let epoch = number("epoch"), epoch >= 0,
            let port = number("port"), (1...65535).contains(port),
            let host = object.fields["host"]?.stringValue, (1...1000).contains(host.utf8.count)
        else { return nil }
        self.init(
            id: NodeID(id), epoch: LeaderEpoch(epoch), host: host, port: Int(port),
            topic: object.fields["topic"].flatMap { TopicID($0.stringValue) })
    }
}
