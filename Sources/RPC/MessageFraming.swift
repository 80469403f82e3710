import Essentials
import NIOCore

/// gRPC's five-byte message prefix: a compression flag and the length.
enum MessageFraming {
    static let prefixBytes = 5
    /// The most memory allocated for a message before it arrives, since its announced length is untrusted.
    private static let maxInitialCapacity = 1 << 20

    /// The prefix of a message of `count` bytes, in memory order.
    static func prefix(count: Int) -> UInt64 {
        let length = UInt32(clamping: count).byteSwapped
        return UInt64(littleEndian: UInt64(length) << 8)
    }

    enum Failure: Error, Equatable {
        case compressed
        case badFlag(UInt8)
        case tooLarge(Int)
        case noMemory
    }

    /// Reassembles messages from a stream's bytes, copying each byte once.
    struct Assembler {
        private var prefix: UInt64 = 0
        private var prefixCount = 0
        /// Bytes the current message still lacks; meaningful once the prefix is complete.
        private var missing = 0
        private var message = ByteBuffer()

        /// The bytes so far end in the middle of a message.
        var isInsideMessage: Bool { prefixCount > 0 }
        /// Bytes held of a message that is not complete, its prefix included.
        var heldBytes: Int { prefixCount + message.readableBytes }
        /// The announced length of the message that is not complete.
        var announcedBytes: Int { message.readableBytes + missing }

        /// Consumes bytes from the front of `bytes`, and returns a message once it is complete.
        ///
        /// - Parameter admit: called with each message's length before memory is allocated (X1: admit before
        ///   allocating).
        mutating func next(
            _ bytes: inout UnsafeRawBufferPointer, maxMessageBytes: Int,
            admit: (Int) -> Bool = { _ in true }
        ) throws(Failure) -> ByteBuffer? {
            while prefixCount < prefixBytes {
                guard let byte = bytes.first else { return nil }
                bytes = UnsafeRawBufferPointer(rebasing: bytes.dropFirst())
                prefix = prefix << 8 | UInt64(byte)
                prefixCount += 1
                if prefixCount == prefixBytes { try start(maxMessageBytes, admit) }
            }
            let count = min(missing, bytes.count)
            if count > 0 {
                message.writeBytes(UnsafeRawBufferPointer(rebasing: bytes[..<count]))
                bytes = UnsafeRawBufferPointer(rebasing: bytes[count...])
                missing -= count
            }
            guard missing == 0 else { return nil }
            let complete = message
            message = ByteBuffer()
            prefix = 0
            prefixCount = 0
            return complete
        }

        private mutating func start(_ maxMessageBytes: Int, _ admit: (Int) -> Bool) throws(Failure)
        {
            let flag = UInt8(truncatingIfNeeded: prefix >> 32)
            let length = Int(prefix & 0xffff_ffff)
            if flag == 1 { throw .compressed }
            if flag != 0 { throw .badFlag(flag) }
            if length > maxMessageBytes { throw .tooLarge(length) }
            guard admit(length) else { throw .noMemory }
            missing = length
            if length > 0 {
                message.reserveCapacity(min(length, MessageFraming.maxInitialCapacity))
            }
        }
    }
}

extension Failure {
    /// Describes a framing error for the peer that sent the message.
    init(_ failure: MessageFraming.Failure, maxMessageBytes: Int) {
        switch failure {
        case .compressed:
            self.init(
                status: .unimplemented, code: .unsupportedCompressionType,
                "compressed gRPC messages are not supported; turn gRPC compression off, "
                    + "and compress record batches instead")
        case .badFlag(let flag):
            self.init(
                .invalidRequest,
                "not a gRPC message: it starts with byte \(flag) instead of a compression flag")
        case .tooLarge(let size):
            self.init(
                .messageTooLarge,
                "a message of \(size) bytes is larger than the limit of \(maxMessageBytes)")
        case .noMemory:
            self = .memoryExhausted
        }
    }

    static let memoryExhausted = Failure(
        status: .resourceExhausted, code: .throttlingQuotaExceeded,
        "the node has no memory for this request, and has not processed it; retry with a backoff, "
            + "or raise queued.max.request.bytes")
}
