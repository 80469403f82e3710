import Essentials
package import NIOCore

/// The header fields common to all requests.
package struct KafkaRequestHeader: Sendable, Equatable {
    package var apiKey: Int16
    package var version: Int16
    /// Echoed in the response.
    package var correlationID: Int32
    package var clientID: String?

    package init(apiKey: Int16, version: Int16, correlationID: Int32, clientID: String?) {
        self.apiKey = apiKey
        self.version = version
        self.correlationID = correlationID
        self.clientID = clientID
    }

    /// Reads the header, and leaves the rest in `frame`.
    ///
    /// - Parameter frame: a request without its length prefix.
    package init(from frame: inout ByteBuffer) throws(KafkaWireError) {
        guard let apiKey = frame.readInteger(as: Int16.self),
            let version = frame.readInteger(as: Int16.self),
            let correlationID = frame.readInteger(as: Int32.self),
            let length = frame.readInteger(as: Int16.self)
        else { throw .truncated }
        self.init(apiKey: apiKey, version: version, correlationID: correlationID, clientID: nil)
        // Null; flexible versions write it in the same way.
        if length == -1 { return }
        guard length >= 0 else { throw .malformedNumber }
        guard let name = frame.readString(length: Int(length)) else { throw .truncated }
        // Kafka accepts any client id, and quotas hash it for each request.
        clientID =
            name.isCheapToCompare ? name : String(decoding: name.utf8.prefix(128), as: UTF8.self)
    }
}

extension KafkaAPI {
    private static func isFlexible(_ version: Int16) -> Bool { version >= firstFlexibleVersion }

    /// Returns whether the response header ends with tagged fields.
    ///
    /// That of ApiVersions never does, since the client does not know the broker's versions yet.
    private static func hasFlexibleResponseHeader(_ version: Int16) -> Bool {
        isFlexible(version) && key != Kafka.ApiVersions.key
    }

    // MARK: For brokers

    /// Reads a request.
    ///
    /// - Parameters:
    ///   - body: what `KafkaRequestHeader` has left of the frame.
    ///   - version: one of `versions`.
    package static func request(
        from body: ByteBuffer, version: Int16
    ) throws(KafkaWireError) -> Request {
        var reader = KafkaReader(
            body, version: version, isFlexible: isFlexible(version), cost: RequestCost())
        return try request(from: &reader)
    }

    /// Reads a request for its handler, with placeholders for invalid topic names.
    ///
    /// - Parameter charge: charges bytes to the memory budget; see `RequestCost`.
    /// - Returns: the request, the placeholders to pass to `frame`, and the memory needed to handle it.
    package static func request(
        from body: ByteBuffer, version: Int16, charge: @escaping (Int) -> Bool
    ) throws(KafkaWireError) -> (request: Request, placeholders: TopicPlaceholders, bytes: Int) {
        var reader = KafkaReader(
            body, version: version, isFlexible: isFlexible(version),
            cost: RequestCost(charge: charge))
        reader.placeholders = TopicPlaceholders()
        let request = try request(from: &reader)
        return (request, reader.placeholders ?? TopicPlaceholders(), reader.cost?.bytes ?? 0)
    }

    private static func request(from reader: inout KafkaReader) throws(KafkaWireError) -> Request {
        // These tagged fields belong to the header, whose parser does not know which versions are flexible.
        try reader.skipTaggedFields()
        return try Request(from: &reader)
    }

    /// Encodes a response frame as buffers to send in order.
    ///
    /// - Parameter version: the request's version.
    package static func frame(
        _ response: Response, version: Int16, correlationID: Int32,
        restoring placeholders: TopicPlaceholders = TopicPlaceholders()
    ) -> [ByteBuffer] {
        var writer = KafkaWriter(version: version, isFlexible: isFlexible(version))
        writer.placeholders = placeholders
        writer.integer(correlationID)
        if hasFlexibleResponseHeader(version) { writer.taggedFields(0) }
        response.write(to: &writer)
        return writer.finish()
    }

    // MARK: For clients

    /// Encodes a request frame as buffers to send in order.
    package static func frame(
        _ request: Request, version: Int16, correlationID: Int32, clientID: String?
    ) -> [ByteBuffer] {
        var writer = KafkaWriter(version: version, isFlexible: isFlexible(version))
        writer.integer(key)
        writer.integer(version)
        writer.integer(correlationID)
        let name = clientID.map { Array($0.utf8.prefix(Int(Int16.max))) }
        writer.integer(Int16(name?.count ?? -1))
        for byte in name ?? [] { writer.integer(byte) }
        writer.taggedFields(0)
        request.write(to: &writer)
        return writer.finish()
    }

    /// Reads a response.
    ///
    /// - Parameter frame: the response without its length prefix.
    package static func response(
        from frame: ByteBuffer, version: Int16
    ) throws(KafkaWireError) -> (correlationID: Int32, response: Response) {
        var frame = frame
        guard let correlationID = frame.readInteger(as: Int32.self) else { throw .truncated }
        var reader = KafkaReader(frame, version: version, isFlexible: isFlexible(version))
        if hasFlexibleResponseHeader(version) { try reader.skipTaggedFields() }
        return (correlationID, try Response(from: &reader))
    }
}
