package import Essentials

/// The messages of the Kafka protocol: one type per API, whose `Request` and `Response` have the fields of all
/// versions.
///
/// They are generated from `Protocols/kafka/messages.txt`.
package enum Kafka {}

/// One kind of request and its response.
package protocol KafkaAPI: Sendable {
    associatedtype Request: KafkaStruct
    associatedtype Response: KafkaStruct

    /// The API key.
    static var key: Int16 { get }
    /// The versions that can be read and written.
    static var versions: ClosedRange<Int16> { get }
    /// The first version with compact lengths and tagged fields (KIP-482).
    static var firstFlexibleVersion: Int16 { get }
}

/// A message, or a nested struct.
///
/// A field that a version lacks is read as its default, and is not written.
package protocol KafkaStruct: Sendable, Equatable {
    init(from reader: inout KafkaReader) throws(KafkaWireError)
    func write(to writer: inout KafkaWriter)
}

/// An error in decoding a message.
package enum KafkaWireError: Error, Equatable {
    /// The input ends before the message does, or a length exceeds the input.
    case truncated
    /// A length is below -1, or a number longer than its type.
    case malformedNumber
    /// A non-nullable field is null.
    case unexpectedNull
    /// The request exceeds a limit.
    case refused(RequestCost.Refusal)
}
