import CLibFuzzer
import Essentials
import NIOCore
import Records
import Storage
import TestSupport

@main
enum FuzzLog {
    static func main() {
        var count = CommandLine.argc
        var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv
        _ = LLVMFuzzerRunDriver(&count, &arguments, fuzz)
    }
}

/// Opens a log whose segments are built from the input, reads it, truncates it and appends to it.
///
/// The first four bytes select the options. A second pass corrects checksums, lengths and offsets, so that there is
/// more to read than a torn tail.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = [UInt8](UnsafeRawBufferPointer(start: data, count: count))
    guard input.count > 4 else { return 0 }
    let options = Array(input[..<4])
    let bytes = Array(input[4...])
    do {
        try check(bytes, options)
        try check(repaired(bytes), options)
    } catch {
        invariant(false, "\(error)")
    }
    return 0
}

/// Returns the input as consecutive well-formed batches, as many as fit.
private func repaired(_ bytes: [UInt8]) -> [UInt8] {
    var buffer = ByteBuffer(bytes: bytes)
    var index = 0
    var offset: Int64 = 0
    while index + RecordBatchHeader.size <= buffer.readableBytes {
        let left = buffer.readableBytes - index
        let length = Int(buffer.getInteger(at: index + 8, as: Int32.self) ?? 0)
        let size = max(RecordBatchHeader.size, min(left, abs(length) % 4_096))
        buffer.setInteger(offset, at: index)
        buffer.setInteger(Int32(size - RecordBatchHeader.lengthOverhead), at: index + 8)
        buffer.setInteger(Int8(2), at: index + 16)
        let delta = abs(Int64(buffer.getInteger(at: index + 23, as: Int32.self) ?? 0)) % 16
        buffer.setInteger(Int32(delta), at: index + 23)
        let crc = buffer.withUnsafeReadableBytes {
            CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[(index + 21)..<(index + size)]))
        }
        buffer.setInteger(crc, at: index + 17)
        offset += delta + 1
        index += size
    }
    return Array(buffer.readableBytesView)
}

private func check(_ bytes: [UInt8], _ options: [UInt8]) throws {
    let disk = SimulatedDisk(seed: 0)
    try disk.makeDirectory("/t-0")
    let file = try disk.open("/t-0/00000000000000000000.log", .create)
    try bytes.withUnsafeBytes { try file.write($0, at: 0) }
    var config = LogConfig()
    config.segmentBytes = 2_048
    config.indexIntervalBytes = 128
    config.tailCacheBytes = 0
    let known = Offset(Int64(options[1]))
    func open(
        isClean: Bool, known: Offset, start: Offset?
    ) -> (log: Log, report: RecoveryReport)? {
        try? Log.open(
            at: "/t-0", config: config, fileSystem: disk, afterCleanShutdown: isClean,
            checkpoint: LogCheckpoint(
                recoveryPoint: known, highWatermark: known,
                logStartOffset: start))
    }
    let checkpointed = options[0] & 4 != 0 ? Offset(Int64(options[2])) : nil
    guard let (log, report) = open(isClean: options[0] & 1 != 0, known: known, start: checkpointed)
    else { return }
    walk(log)
    if report.isCorrupt {
        try log.truncate(to: log.logStartOffset)
    } else if report.outcome != .trusted, known == 0 {
        let corruption = try log.verify()
        invariant(corruption == nil, "the recovered log is corrupt: \(report)")
    }
    let truncationOffset = Offset(Int64(options[3]))
    if report.outcome != .trusted, truncationOffset >= log.logStartOffset {
        try log.truncate(to: truncationOffset)
    }
    walk(log)
    var builder = RecordBatchBuilder()
    builder.append(key: nil, value: ByteBuffer(string: "on it goes"), timestamp: 1)
    let batch = builder.finish()
    let headers = try RecordBatches.validateForAppend(batch, maxBatchBytes: 1_000)
    // A leader's epoch is never older than any in its log, even below the log start offset.
    try log.appendAsLeader(batch, headers: headers, leaderEpoch: LeaderEpoch(.max))
    let (start, end) = (log.logStartOffset, log.logEndOffset)
    guard report.outcome != .trusted else { return }
    try log.close(clean: false)
    guard let (again, second) = open(isClean: false, known: 0, start: start) else {
        return invariant(false, "the log can't be reopened")
    }
    invariant(
        !second.isCorrupt && again.logStartOffset == start && again.logEndOffset == end,
        "the log ends at \(again.logEndOffset) instead of \(end): \(second)")
}

/// Reads the whole log; corruption may be reported or skipped, but the reader must terminate.
private func walk(_ log: Log) {
    var offset = log.logStartOffset
    while offset < log.logEndOffset {
        guard let bytes = try? log.read(from: offset, below: .max, maxBytes: 300) else { break }
        guard let headers = try? RecordBatches.headers(of: bytes), let last = headers.last else {
            break
        }
        invariant(last.nextOffset > offset, "the reader at \(offset) does not move")
        offset = last.nextOffset
    }
    _ = try? log.offset(forTimestamp: 1_000, below: .max)
    _ = log.endOffset(for: log.latestEpoch)
}
