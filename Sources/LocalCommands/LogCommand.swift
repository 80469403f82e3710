import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Journal
import NIOCore
import Records
import Storage

/// `millrace log`: inspects log files offline.
package struct LogCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log", abstract: "Inspect and verify log files offline.",
        subcommands: [LogDumpCommand.self, LogVerifyCommand.self])
}

/// `millrace log dump`: prints the contents of segment and index files.
struct LogDumpCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dump", abstract: "Print the contents of log segments and indexes.",
        discussion: "Exits with status 1 if a file is corrupt or unreadable.")

    @Argument(help: "Segment (.log) and index (.index, .timeindex) files.")
    var files: [String]

    @Flag(help: "Decode every record, and print only problems.")
    var verify = false

    @Flag(help: "Also print the records of each batch.")
    var records = false

    @Flag(help: "Also print the index entries of each segment.")
    var index = false

    @OptionGroup var output: OutputOptions

    func run() throws {
        var isValid = true
        for file in files {
            // Check this first, or a mistyped name would be reported as an unrecognized file type.
            guard access(file, F_OK) == 0 else {
                isValid = false
                reportProblem(file, systemMessage(errno))
                continue
            }
            do throws(LogError) {
                if file.hasSuffix(".log") {
                    if try !dump(file) { isValid = false }
                } else {
                    try dumpIndex(file)
                }
            } catch {
                isValid = false
                reportProblem(file, "\(error)")
            }
        }
        if !isValid { throw ExitCode(1) }
    }

    private func reportProblem(_ file: String, _ problem: String) {
        show(.object([("file", .string(file)), ("problem", .string(problem))])) {
            "\(file): \(problem)"
        }
    }

    private func show(_ json: JSONValue, _ text: () -> String) {
        switch output.output {
        case .text: print(text())
        case .json: print(json.text())
        }
    }

    /// Dumps a segment, and returns whether it is valid.
    private func dump(_ file: String) throws(LogError) -> Bool {
        var isValid = true
        var reader = try SegmentFileReader(file)
        var expected: Offset?
        if !verify, output.output == .text { print(file) }
        while let batch = try reader.next() {
            if !verify { show(batch) }
            if let expected, batch.header.baseOffset < expected {
                isValid = false
                reportProblem(file, "offset \(batch.header.baseOffset) follows \(expected + -1)")
            }
            expected = batch.header.nextOffset
            guard verify || records else { continue }
            do throws(RecordError) {
                var records = RecordReader(batch.bytes, includesControlBatches: true)
                while let record = try records.next() {
                    if self.records, !verify { show(record) }
                }
            } catch {
                isValid = false
                reportProblem(file, "byte \(batch.position): \(error)")
            }
        }
        if index {
            for suffix in ["index", "timeindex"] {
                let path = String(file.dropLast(3)) + suffix
                // The active segment has no index files yet.
                let size = try? LocalFileSystem().size(of: path)
                if size != nil { try dumpIndex(path) }
            }
        }
        return isValid
    }

    private func show(_ batch: SegmentFileReader.Batch) {
        let header = batch.header
        let codec = header.compression.map { "\($0)" } ?? "unknown"
        let fields: [(String, JSONValue)] = [
            ("baseOffset", JSONValue(header.baseOffset.rawValue)),
            ("lastOffset", JSONValue(header.lastOffset.rawValue)),
            ("count", JSONValue(header.recordCount)),
            ("leaderEpoch", JSONValue(header.leaderEpoch.rawValue)),
            ("producerId", JSONValue(header.producerID)),
            ("producerEpoch", JSONValue(header.producerEpoch)),
            ("baseSequence", JSONValue(header.baseSequence)),
            ("isTransactional", .bool(header.isTransactional)),
            ("isControl", .bool(header.isControl)),
            ("compression", .string(codec)),
            ("baseTimestamp", JSONValue(header.baseTimestamp)),
            ("maxTimestamp", JSONValue(header.maxTimestamp)),
            ("position", JSONValue(batch.position)), ("size", JSONValue(header.totalSize)),
            ("crc", JSONValue(header.crc)),
        ]
        show(.object(fields)) {
            fields.map { "\($0.0): \($0.1.text())" }.joined(separator: " ")
        }
    }

    private func show(_ record: Record) {
        func text(_ bytes: ByteBuffer?) -> String? { bytes.map { String(buffer: $0) } }
        let headers = record.headers.map { header in
            JSONValue.object([
                ("name", .string(header.name)), ("value", JSONValue(text(header.value))),
            ])
        }
        let fields: [(String, JSONValue)] = [
            ("offset", JSONValue(record.offset.rawValue)),
            ("timestamp", JSONValue(record.timestamp)), ("key", JSONValue(text(record.key))),
            ("value", JSONValue(text(record.value))), ("headers", .array(headers)),
        ]
        show(.object(fields)) {
            "| " + fields.map { "\($0.0): \($0.1.text())" }.joined(separator: " ")
        }
    }

    private func dumpIndex(_ file: String) throws(LogError) {
        let entries = try IndexFile.entries(of: file)
        guard !verify else { return }
        if output.output == .text { print(file) }
        let name = file.hasSuffix(".timeindex") ? "timestamp" : "position"
        for entry in entries {
            show(
                .object([
                    ("offset", JSONValue(entry.offset.rawValue)), (name, JSONValue(entry.value)),
                ])
            ) { "offset: \(entry.offset) \(name): \(entry.value)" }
        }
    }
}

/// `millrace log verify`: checks log directories for corruption.
struct LogVerifyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Check log directories for corruption.",
        discussion: "Stop the node first. Exits with status 1 if a problem is found.")

    @Argument(help: "Log directories, or directories of individual partitions.")
    var directories: [String]

    @Flag(help: "Allow offset gaps between batches, as left by compaction.")
    var allowGaps = false

    @OptionGroup var output: OutputOptions

    func run() throws {
        var inspection = LogInspection(allowsGaps: allowGaps)
        for directory in directories {
            if Journal.needsReplay(in: directory) {
                printError(
                    "\(directory) was not shut down cleanly, so its newest records may be only in the journal."
                        + " Start and stop the broker to copy them into the segments.")
            }
            do throws(LogError) {
                try inspection.inspect(directory)
            } catch {
                throw CommandFailure("\(error)")
            }
        }
        let findings = inspection.findings
        let summary =
            "\(counted(findings.count, "problem")) in \(counted(inspection.segmentCount, "segment")),"
            + " \(counted(inspection.batchCount, "batch", plural: "batches")), \(byteText(Int64(inspection.byteCount)))"
        printResult(
            output.output,
            json: .object([
                ("segments", JSONValue(inspection.segmentCount)),
                ("batches", JSONValue(inspection.batchCount)),
                ("bytes", JSONValue(inspection.byteCount)),
                (
                    "findings",
                    .array(
                        findings.map {
                            .object([("path", .string($0.path)), ("problem", .string($0.problem))])
                        })
                ),
            ]), text: findings.map { "\($0.path): \($0.problem)" } + [summary])
        if !findings.isEmpty { throw ExitCode(1) }
    }
}
