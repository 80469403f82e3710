import Essentials
import NIOCore

/// Splits a connection's bytes into size-prefixed requests.
///
/// Each request gets its own buffer, because slices of it may be retained for long.
struct KafkaFrames {
    /// Returns the maximum request size for an API key.
    private let limit: (Int16) -> Int
    /// Whether frames begin with a request header; the SASL messages after `SaslHandshake` version 0 do not.
    var hasHeaders = true
    private var frame = ByteBuffer()
    /// The size of the request being received; `nil` until it is admitted.
    private var size: Int?

    /// The size prefix and the API key.
    private static let prefixBytes = 6
    /// The shortest header: key, version, correlation id, and no client id.
    private static let minRequestBytes = 10

    init(limit: @escaping (Int16) -> Int) {
        self.limit = limit
    }

    /// The bytes of an admitted request that have not arrived yet.
    var missingBytes: Int { size.map { $0 - frame.readableBytes } ?? 0 }

    /// Whether a request's size is known, and it waits to be admitted.
    var isAwaitingAdmission: Bool { size == nil && frame.readableBytes == Self.prefixBytes }

    /// Consumes `received` until a request is complete, and returns it without its size prefix.
    ///
    /// - Parameter admit: called with each request's size before its buffer is allocated, and again after `false`.
    /// - Throws: if the size is too small or too large; nothing can be read after that.
    mutating func next(from received: inout ByteBuffer, admit: (Int) -> Bool) throws(Failure)
        -> ByteBuffer?
    {
        if size == nil {
            take(Self.prefixBytes, from: &received)
            guard frame.readableBytes == Self.prefixBytes else { return nil }
            try begin(admit)
        }
        guard let size else { return nil }
        take(size, from: &received)
        guard frame.readableBytes == size else { return nil }
        defer {
            frame = ByteBuffer()
            self.size = nil
        }
        return frame
    }

    private mutating func begin(_ admit: (Int) -> Bool) throws(Failure) {
        let length = Int(frame.getInteger(at: 0, as: Int32.self) ?? 0)
        let key = frame.getInteger(at: 4, as: Int16.self) ?? -1
        guard length >= (hasHeaders ? Self.minRequestBytes : MemoryLayout.size(ofValue: key)) else {
            throw Failure(.invalidRequest, "invalid request size of \(length) bytes")
        }
        let limit = limit(key)
        guard length <= limit else {
            throw Failure(
                .invalidRequest,
                "a request to API \(key) has \(length) bytes, more than the limit of \(limit)")
        }
        guard admit(length) else { return }
        frame = ByteBufferAllocator().buffer(capacity: length)
        frame.writeInteger(key)
        size = length
    }

    /// Fills `frame` up to `count` bytes.
    private mutating func take(_ count: Int, from received: inout ByteBuffer) {
        let missing = min(count - frame.readableBytes, received.readableBytes)
        guard missing > 0, var part = received.readSlice(length: missing) else { return }
        frame.writeBuffer(&part)
    }
}
