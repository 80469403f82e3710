import CLibFuzzer
import Essentials
import NIOCore
@testable internal import Records

@main
enum FuzzSearch {
    static func main() {
        var count = CommandLine.argc
        var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv
        _ = LLVMFuzzerRunDriver(&count, &arguments, fuzz)
    }
}

/// Searches a record as a broker does.
///
/// The input has three parts with line breaks between them: a JSON path, what is wanted, and the record's value.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let parts = [UInt8](UnsafeRawBufferPointer(start: data, count: count))
        .split(separator: UInt8(ascii: "\n"), maxSplits: 2, omittingEmptySubsequences: false)
    guard parts.count == 3 else { return 0 }
    let (wanted, value) = (Array(parts[1]), Array(parts[2]))
    var builder = RecordBatchBuilder()
    builder.append(key: nil, value: ByteBuffer(bytes: value), timestamp: 0)
    let batch = builder.finish(baseOffset: 0, compression: .none)

    var byText = RecordFilter()
    byText.text = wanted
    let isThere = (0...value.count).contains { value[$0...].starts(with: wanted) }
    invariant(finds(byText, in: batch) == isThere, "the search for text is wrong")

    let path = String(decoding: parts[0], as: UTF8.self)
    var (byPath, byValue) = (RecordFilter(), RecordFilter())
    byPath.json = try? JSONCondition(path: path, value: nil)
    byValue.json = try? JSONCondition(path: path, value: String(decoding: wanted, as: UTF8.self))
    let (hasPath, hasValue) = (finds(byPath, in: batch), finds(byValue, in: batch))
    invariant(hasPath || !hasValue, "a value is found at a path that is not there")
    return 0
}

private func finds(_ filter: RecordFilter, in batch: ByteBuffer) -> Bool {
    var search = RecordSearch(filter, maxHits: 1, maxHitBytes: 20)
    do {
        _ = try search.scan(through: batch, at: 0..<1, leavingOut: AbortedRecords())
    } catch {
        invariant(false, "a valid batch can't be searched: \(error)")
    }
    let mayMatch = batch.withUnsafeReadableBytes { bytes in
        (try? RecordBatchHeader(ofWholeBatch: bytes, at: 0)).map { filter.mayMatch($0, bytes) }
    }
    invariant(mayMatch == true || search.hits.isEmpty, "a batch with a hit would be skipped")
    return !search.hits.isEmpty
}
