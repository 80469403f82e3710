import CZstd
import Essentials
import NIOCore
import Synchronization

/// Zstandard (RFC 8878), with one or more concatenated frames.
///
/// Frames are decoded in a single pass into a buffer that grows as needed. Streaming would need memory for the window,
/// whose size the sender chooses.
enum ZstdCodec {
    private static let level: Int32 = 3
    /// The maximum output of one block, which takes at least four bytes of input.
    private static let maxBlockBytes = 128 << 10

    private static let encoders = ContextPool(
        make: { ZSTD_createCCtx() }, destroy: { ZSTD_freeCCtx($0) })
    private static let decoders = ContextPool(
        make: { ZSTD_createDCtx() }, destroy: { ZSTD_freeDCtx($0) })

    static func compress(_ bytes: UnsafeRawBufferPointer, into output: inout ByteBuffer) {
        let capacity = ZSTD_compressBound(bytes.count)
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: capacity) { free in
            let size = encoders.withContext { context in
                ZSTD_compressCCtx(
                    context, free.baseAddress, free.count, bytes.baseAddress, bytes.count, level)
            }
            invariant(ZSTD_isError(size) == 0, "zstd can't compress: \(message(size))")
            return size
        }
    }

    static func decompress(
        _ bytes: UnsafeRawBufferPointer, into output: inout BoundedOutput
    ) throws(RecordError) {
        var capacity = try initialCapacity(for: bytes, limit: output.limit)
        while true {
            var isTooSmall = false
            try output.write(minimumBytes: max(capacity, 1)) { free throws(RecordError) in
                let size = decoders.withContext { context in
                    ZSTD_decompressDCtx(
                        context, free.baseAddress, min(free.count, capacity), bytes.baseAddress,
                        bytes.count)
                }
                guard ZSTD_isError(size) != 0 else { return size }
                guard ZSTD_getErrorCode(size) == ZSTD_error_dstSize_tooSmall else {
                    throw .invalidCompression(.zstd, message(size))
                }
                isTooSmall = true
                return 0
            }
            guard isTooSmall else { return }
            guard capacity < output.limit else { throw .decompressedTooLarge(limit: output.limit) }
            capacity = min(capacity < 1 << 40 ? max(capacity, 4096) * 4 : capacity, output.limit)
        }
    }

    /// Returns the content size that the frames declare, or an estimate if one declares none.
    ///
    /// Legacy (pre-RFC) frames are rejected, even if the library supports them.
    private static func initialCapacity(
        for bytes: UnsafeRawBufferPointer, limit: Int
    ) throws(RecordError) -> Int {
        // ZSTD_CONTENTSIZE_UNKNOWN and ZSTD_CONTENTSIZE_ERROR, macros that Swift does not import.
        let unknown = UInt64.max
        let invalid = UInt64.max - 1
        var total: UInt64? = 0
        var position = 0
        repeat {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[position...])
            guard startsFrame(rest) else {
                throw .invalidCompression(.zstd, "a frame has an invalid magic number")
            }
            let size = ZSTD_findFrameCompressedSize(rest.baseAddress, rest.count)
            guard ZSTD_isError(size) == 0, size > 0 else {
                throw .invalidCompression(.zstd, message(size))
            }
            let claimed = ZSTD_getFrameContentSize(rest.baseAddress, rest.count)
            guard claimed != invalid else {
                throw .invalidCompression(.zstd, "a frame's header is corrupt")
            }
            if claimed == unknown {
                total = nil
            } else {
                guard claimed <= UInt64(limit) else { throw .decompressedTooLarge(limit: limit) }
                guard claimed <= UInt64(size / 4 + 1) * UInt64(maxBlockBytes) else {
                    throw .invalidCompression(.zstd, "a frame declares an impossible size")
                }
                total = total.map { $0 + claimed }
            }
            position += size
        } while position < bytes.count
        guard let total else {
            return min(limit, max(64 << 10, bytes.count < limit / 8 ? bytes.count * 8 : limit))
        }
        guard total <= UInt64(limit) else { throw .decompressedTooLarge(limit: limit) }
        return Int(total)
    }

    /// Returns whether the bytes start with the magic number of a regular or skippable frame.
    private static func startsFrame(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count >= 4 else { return false }
        let magic = UInt32(littleEndian: bytes.loadUnaligned(as: UInt32.self))
        return magic == 0xfd2f_b528 || magic & 0xffff_fff0 == 0x184d_2a50
    }

    private static func message(_ code: Int) -> String {
        ZSTD_getErrorName(code).map { String(cString: $0) } ?? "error \(code)"
    }
}

/// A pool of C library contexts, which cost more to create than to use.
private final class ContextPool: Sendable {
    /// Sendable, because it has one owner at a time: the pool or a borrower.
    private struct Context: @unchecked Sendable {
        var pointer: OpaquePointer?
    }

    /// More than the number of threads that compress at once; extra contexts are freed after use.
    private static let capacity = 16

    private let free = Mutex<[Context]>([])
    private let make: @Sendable () -> OpaquePointer?
    private let destroy: @Sendable (OpaquePointer?) -> Void

    init(
        make: @escaping @Sendable () -> OpaquePointer?,
        destroy: @escaping @Sendable (OpaquePointer?) -> Void
    ) {
        self.make = make
        self.destroy = destroy
    }

    func withContext<T>(_ body: (OpaquePointer?) -> T) -> T {
        let context = free.withLock { $0.popLast() } ?? Context(pointer: make())
        invariant(context.pointer != nil, "no memory for a compression context")
        defer {
            let isKept = free.withLock { free in
                guard free.count < Self.capacity else { return false }
                free.append(context)
                return true
            }
            if !isKept { destroy(context.pointer) }
        }
        return body(context.pointer)
    }
}
