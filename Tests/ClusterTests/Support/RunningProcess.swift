import Foundation

/// A child process with its output in files, which is killed when this object is released.
final class RunningProcess {
    struct Failure: Error, CustomStringConvertible {
        var description: String
    }

    /// The exit status and output of a process.
    struct Result {
        var exitCode: Int32
        var output: String
        var errors: String
    }

    /// Serializes process launches.
    ///
    /// Foundation detects a process's exit through a socket that the process holds. A process started concurrently can
    /// inherit that socket, and then the exit goes unnoticed.
    private static let launching = NSLock()

    let name: String
    private let process = Process()
    private let input = Pipe()
    private let outputFile: URL
    private let errorFile: URL

    /// - Parameter directory: The directory for the output files.
    init(_ executable: String, _ arguments: [String], in directory: URL) throws {
        name = ([executable] + arguments).joined(separator: " ")
        let id = UUID().uuidString.prefix(8)
        outputFile = directory.appendingPathComponent("\(id).out")
        errorFile = directory.appendingPathComponent("\(id).err")
        for file in [outputFile, errorFile] {
            try Data().write(to: file)
        }
        process.executableURL = URL(fileURLWithPath: executable)
        process.arguments = arguments
        process.standardInput = input
        process.standardOutput = try FileHandle(forWritingTo: outputFile)
        process.standardError = try FileHandle(forWritingTo: errorFile)
        try Self.launching.withLock { try process.run() }
    }

    deinit {
        if process.isRunning { Foundation.kill(process.processIdentifier, SIGKILL) }
    }

    var pid: pid_t { process.processIdentifier }
    var isRunning: Bool { process.isRunning }
    var output: String { (try? String(contentsOf: outputFile, encoding: .utf8)) ?? "" }
    var errors: String { (try? String(contentsOf: errorFile, encoding: .utf8)) ?? "" }

    /// Writes to the process's standard input, blocking while the pipe is full.
    func write(_ data: Data) throws {
        try input.fileHandleForWriting.write(contentsOf: data)
    }

    func closeInput() throws {
        try input.fileHandleForWriting.close()
    }

    func send(_ signal: Int32) {
        if process.isRunning { Foundation.kill(process.processIdentifier, signal) }
    }

    /// Waits for the process to exit; on timeout, kills it and fails the test.
    @discardableResult
    func wait(within limit: Duration = .seconds(60)) async throws -> Result {
        do {
            try await eventually(within: limit, "\(name) ends") { !self.process.isRunning }
        } catch {
            send(SIGKILL)
            throw Failure(description: "\(error)\n\(output.suffix(2_000))\n\(errors.suffix(2_000))")
        }
        return Result(exitCode: process.terminationStatus, output: output, errors: errors)
    }

    /// Runs a process without input to completion.
    static func run(
        _ executable: String, _ arguments: [String], in directory: URL,
        within limit: Duration = .seconds(60)
    ) async throws -> Result {
        let process = try RunningProcess(executable, arguments, in: directory)
        try process.closeInput()
        return try await process.wait(within: limit)
    }
}

/// Waits until `condition` holds; throws on timeout.
func eventually(
    within limit: Duration = .seconds(30), _ what: String,
    _ condition: () async throws -> Bool
) async throws {
    let clock = ContinuousClock()
    let deadline = clock.now + limit
    while try await !condition() {
        guard clock.now < deadline else {
            throw RunningProcess.Failure(description: "not within \(limit): \(what)")
        }
        try await Task.sleep(for: .milliseconds(20))
    }
}

/// Whether a process is running; it need not be a child of this one.
func isAlive(_ pid: pid_t) -> Bool {
    guard let stat = try? String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8),
        let state = stat.split(separator: ")").last?.first(where: { $0 != " " })
    else { return false }
    // A zombie has exited but has not been reaped yet.
    return state != "Z" && state != "X"
}
