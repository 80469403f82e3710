import Essentials
import NIOCore

/// Cuts what a connection receives into requests.
///
/// Each gets a buffer of its own: parts of it may be kept for long after what was received with it.
struct KafkaFrames {
    /// The largest request, by the key of its API.
    private let limit: (Int16) -> Int
    private var frame = ByteBuffer()
    /// The size of the request that is arriving; `nil` until its first bytes are there.
    private var size: Int?

    /// The length, and the key of the API.
    private static let startBytes = 6
    /// The shortest header: key, version, correlation id, and no client id.
    private static let leastBytes = 10

    init(limit: @escaping (Int16) -> Int) {
        self.limit = limit
    }

    /// The bytes that are missing of a request that was admitted.
    var missingBytes: Int { size.map { $0 - frame.readableBytes } ?? 0 }

    /// Whether a request has announced its length, and waits to be admitted.
    var isWaiting: Bool { size == nil && frame.readableBytes == Self.startBytes }

    /// Takes bytes from `received` until a request is complete, and gives it without its length.
    ///
    /// - Parameter admit: is asked with the length of each request before memory is taken for it. After `false`, the next
    ///   call asks again.
    /// - Throws: if what comes is no request, or too large; nothing can be read after that.
    mutating func next(from received: inout ByteBuffer, admit: (Int) -> Bool) throws(Failure)
        -> ByteBuffer?
    {
        if size == nil {
            take(Self.startBytes, from: &received)
            guard frame.readableBytes == Self.startBytes else { return nil }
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
        guard length >= Self.leastBytes else {
            throw Failure(.invalidRequest, "a request says that it has \(length) bytes")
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
