package import Essentials

/// What clients and brokers say to each other in Kafka's protocol: a type for each API, and within it the
/// `Request` and the `Response` with the fields of all versions.
///
/// They are made from `Protocols/kafka/messages.txt`.
package enum Kafka {}

/// One kind of request and its response.
package protocol KafkaAPI: Sendable {
    associatedtype Request: KafkaStruct
    associatedtype Response: KafkaStruct

    /// The number by which requests name the API.
    static var key: Int16 { get }
    /// The versions that can be read and written.
    static var versions: ClosedRange<Int16> { get }
    /// From this version on, lengths are short and every struct ends with tagged fields (KIP-482).
    static var firstFlexibleVersion: Int16 { get }
}

/// A message, or a part of one.
///
/// A field that is not in the version that is read has its default, and is left out where that is written.
package protocol KafkaStruct: Sendable, Equatable {
    init(from reader: inout KafkaReader) throws(KafkaWireError)
    func write(to writer: inout KafkaWriter)
}

/// Why bytes are not the message that they should be.
package enum KafkaWireError: Error, Equatable {
    /// They end before the message does, or a length within it says so.
    case truncated
    /// A length is below -1, or a number longer than its type.
    case malformedNumber
    /// Nothing stands where something has to be.
    case unexpectedNull
    /// The request exceeds a limit.
    case refused(RequestCost.Refusal)
}
