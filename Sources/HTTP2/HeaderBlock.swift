/// Collects the fields of an incoming header block, in memory that is reused for the next.
///
/// Fields arrive one per callback, so this uses raw memory: the checks of arrays would cost more than the copying.
/// `add` checks the bounds, and stores nothing beyond the limit.
final class HeaderBlock {
    private let limit: Int
    private var bytes: UnsafeMutableRawPointer?
    private var fields: UnsafeMutablePointer<HTTP2Headers.Field>?
    private var byteCount = 0
    private var fieldCount = 0
    /// Whether fields were dropped because the list exceeded the limit.
    private(set) var isTooLong = false
    /// The list's size, including dropped fields.
    private var totalSize = 0
    /// Whether the list is so far above the limit that it is an attack: a few HPACK bytes can expand to many kilobytes.
    var exceedsHardLimit: Bool { totalSize > 4 * limit + 16_384 }

    /// - Parameter limit: the maximum header list size, in which each field counts at least 32 bytes.
    init(limit: Int) {
        self.limit = max(0, limit)
    }

    deinit {
        free()
    }

    /// Frees the memory until the next block; call only between blocks.
    func free() {
        bytes?.deallocate()
        fields?.deallocate()
        bytes = nil
        fields = nil
        byteCount = 0
        fieldCount = 0
    }

    func start() {
        if bytes == nil {
            bytes = .allocate(byteCount: limit + 1, alignment: 1)
            fields = .allocate(capacity: limit / 32 + 1)
        }
        totalSize = 0
        byteCount = 0
        fieldCount = 0
        isTooLong = false
    }

    func add(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        totalSize += name.count + value.count + 32
        let size = byteCount + name.count + value.count
        guard let bytes, let fields, !isTooLong, size + 32 * (fieldCount + 1) <= limit else {
            isTooLong = true
            return
        }
        if let source = name.baseAddress {
            (bytes + byteCount).copyMemory(from: source, byteCount: name.count)
        }
        if let source = value.baseAddress {
            (bytes + byteCount + name.count).copyMemory(from: source, byteCount: value.count)
        }
        let field = HTTP2Headers.Field(
            start: Int32(truncatingIfNeeded: byteCount),
            nameCount: Int32(truncatingIfNeeded: name.count),
            valueCount: Int32(truncatingIfNeeded: value.count), isIndexed: true)
        (fields + fieldCount).initialize(to: field)
        byteCount = size
        fieldCount += 1
    }

    /// The fields gathered since `start`.
    var headers: HTTP2Headers {
        HTTP2Headers(
            bytes: Array(UnsafeRawBufferPointer(start: bytes, count: byteCount)),
            fields: Array(UnsafeBufferPointer(start: fields, count: fieldCount)))
    }
}
