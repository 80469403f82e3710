import Configuration
import Essentials
import FoundationEssentials
import Glibc
import Storage
import Synchronization

/// The audit log of `audit.log.file`: one JSON line for each event, written off the event loops; usable on any thread.
///
/// Every event is either written or counted in a line of the kind `dropped` (X10). The file is opened for each batch of
/// lines, so another tool may rename or remove it at any time.
package final class AuditFile: Sendable {
    enum Event: String {
        case authentication, authorization, change
    }

    enum Outcome: String {
        case success, failure, denied
        /// Some of the partitions were changed.
        case partial
        /// It would be denied, but `authorization` is `log`.
        case unenforced
        /// The client has left or the request has timed out; the change may have been made.
        case unknown
    }

    /// Names and values, in their order; those without a value are left out.
    typealias Fields = KeyValuePairs<String, String?>

    private struct Source: Hashable {
        var host: String
        var principal: Principal
    }

    private struct State {
        /// Lines that wait for the writer.
        var queue: [UInt8] = []
        /// When the writer began its batch; `nil` while it is idle.
        var writingSince: MonotonicTime?
        /// Why the last batch could not be written.
        var error: String?
        var windowEnd = MonotonicTime.zero
        /// The events in this window that were not successful changes.
        var counts: [Source: Int] = [:]
        var total = 0
        /// Who was permitted an administrative operation, and until when that counts.
        var administrators: [Principal: MonotonicTime] = [:]
        /// Events without a line since the last `dropped` line.
        var dropped: [Event: Int] = [:]
    }

    /// Anybody can cause failures, so they are limited in each window: for one principal at one host, and for all.
    static let maxFailuresOfSource = 1_000
    private static let maxFailures = 10_000
    private static let window = Duration.seconds(60)
    /// Longer than an administrative request stays open.
    private static let administratorPeriod = Duration.seconds(600)
    private static let maxQueuedBytes = 8 << 20
    private static let keptFiles = 9
    private static let maxWriteTime = Duration.seconds(30)

    private let path: String
    private let maxBytes: Int
    private let node: NodeID
    private let writer = WorkerPool(name: "audit-log", threads: 1)
    // A lock, because events happen on all event loops.
    private let state = Mutex(State())

    /// Returns `nil` if no audit log is configured.
    init?(_ configuration: NodeConfiguration) {
        guard let path = configuration.auditLogFile else { return nil }
        self.path = path
        maxBytes = configuration.auditLogMaxBytes
        node = configuration.nodeID
    }

    deinit { writer.stop() }

    /// Creates the file, so that a wrong setting stops the node's start.
    func create() throws(Failure) {
        var nothing: ArraySlice<UInt8> = []
        if let error = append(&nothing) { throw Failure(.invalidConfig, problem(error)) }
    }

    /// Why lines do not reach the file, with the next step; `nil` if they do.
    package var problem: String? {
        let now = SystemClock.now
        let error = state.withLock { state in
            let isStuck = state.writingSince.map { now - $0 > Self.maxWriteTime } ?? false
            return isStuck ? "a write does not return" : state.error
        }
        return error.map { problem($0) }
    }

    private func problem(_ error: String) -> String {
        "the audit log \(path) can't be written: \(error); check its directory, permissions and free space, or "
            + "change audit.log.file"
    }

    // MARK: Events

    /// Records that the caller was permitted to create, delete or alter something.
    func noteAdministrator(_ caller: Caller) {
        let end = SystemClock.now + Self.administratorPeriod
        state.withLock { $0.administrators[caller.principal] = end }
    }

    /// Whether an event may stand for a change, so that its line is neither limited in rate nor shortened.
    ///
    /// Anybody can cause `unknown` by disconnecting, so it counts only for callers that were permitted a change.
    func mayBeChange(_ outcome: Outcome, of caller: Caller) -> Bool {
        switch outcome {
        case .success, .partial: true
        case .unknown:
            caller.isNode || state.withLock { $0.administrators[caller.principal] != nil }
        case .failure, .denied, .unenforced: false
        }
    }

    /// Queues a line; `fields` is not called for an event that is only counted.
    func write(_ event: Event, _ outcome: Outcome, of caller: Caller, fields: () -> Fields) {
        let isChanged = mayBeChange(outcome, of: caller)
        let (source, now) = (
            Source(host: caller.host, principal: caller.principal), SystemClock.now
        )
        let isAdmitted = state.withLock { state in
            if now >= state.windowEnd {
                (state.windowEnd, state.counts, state.total) = (now + Self.window, [:], 0)
            }
            // Half of the queue is reserved for changes that were made.
            let isAdmitted =
                isChanged
                ? state.queue.count < Self.maxQueuedBytes
                : state.queue.count < Self.maxQueuedBytes / 2 && state.total < Self.maxFailures
                    && state.counts[source, default: 0] < Self.maxFailuresOfSource
            if !isAdmitted {
                state.dropped[event, default: 0] += 1
            } else if !isChanged {
                state.counts[source, default: 0] += 1
                state.total += 1
            }
            return isAdmitted
        }
        guard isAdmitted else { return }
        let common: Fields = [
            "outcome": outcome.rawValue, "principal": caller.principal.description,
            "peer": caller.address, "listener": caller.listener,
            "client": caller.clientID.map { String(decoding: $0.utf8.prefix(256), as: UTF8.self) },
        ]
        let members = (Array(common) + Array(fields())).compactMap { name, value in
            value.map { "\"\(name)\":" + Self.quoted($0, maxBytes: isChanged ? 64 << 10 : 1 << 10) }
        }
        let line = line(event.rawValue, members)
        let isFailing = state.withLock { state in
            state.queue += line.utf8
            return state.error != nil
        }
        // After an error only `poll` tries again.
        if !isFailing { startWriter() }
    }

    private func line(_ event: String, _ members: [String]) -> String {
        let time = Date(timeIntervalSince1970: Double(SystemClock.unixMilliseconds) / 1_000)
            .formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        return #"{"time":"\#(time)","node":\#(node.rawValue),"event":"\#(event)","#
            + members.joined(separator: ",") + "}\n"
    }

    /// A JSON string without any character that a reader could take for the end of a line, or a terminal for a command.
    private static func quoted(_ text: String, maxBytes: Int) -> String {
        let json = jsonString(
            text.utf8.count <= maxBytes
                ? text : String(decoding: text.utf8.prefix(maxBytes), as: UTF8.self) + "...")
        guard json.utf8.contains(where: { $0 >= 0x80 }) else { return json }
        return json.unicodeScalars.map { scalar in
            switch scalar.value {
            case 0x80...0x9f: "\\u00" + String(scalar.value, radix: 16)
            case 0x2028, 0x2029: "\\u" + String(scalar.value, radix: 16)
            default: String(scalar)
            }
        }.joined()
    }

    // MARK: The writer

    /// Writes the counts of dropped events, and tries again after an error; called every second.
    package func poll() {
        let now = SystemClock.now
        state.withLock { state in
            state.administrators = state.administrators.filter { $0.value > now }
            // While the file can't be written the counts add up, and take no space.
            guard !state.dropped.isEmpty, state.error == nil,
                state.queue.count < Self.maxQueuedBytes
            else { return }
            let counts = state.dropped.map { "\"\($0.key.rawValue)\":\($0.value)" }.sorted()
            state.queue += line("dropped", counts).utf8
            state.dropped = [:]
        }
        startWriter()
    }

    /// Waits until all events are written, a write has failed, or the time is up.
    package func flush(within timeout: Duration) async {
        let end = SystemClock.now + timeout
        repeat {
            poll()
            try? await Task.sleep(for: .milliseconds(5))
        } while SystemClock.now < end && !Task.isCancelled
            && state.withLock({ $0.writingSince != nil || $0.error == nil && !$0.dropped.isEmpty })
    }

    private func startWriter() {
        let now = SystemClock.now
        let batch = state.withLock { state -> [UInt8]? in
            guard state.writingSince == nil, !state.queue.isEmpty else { return nil }
            defer { (state.queue, state.writingSince) = ([], now) }
            return state.queue
        }
        guard let batch else { return }
        writer.run {
            var rest = batch[...]
            let error = self.append(&rest)
            self.state.withLock { state in
                state.queue.insert(contentsOf: rest, at: 0)
                (state.error, state.writingSince) = (rest.isEmpty ? nil : error, nil)
            }
            if error == nil { self.startWriter() }
        }
    }

    /// Appends the bytes, and leaves in them what could not be written; returns the reason for that.
    private func append(_ bytes: inout ArraySlice<UInt8>) -> String? {
        var reason: String { String(cString: strerror(errno)) }
        var status = stat()
        if maxBytes > 0, lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            status.st_size >= maxBytes, bytes.starts(with: #"{"time""#.utf8)
        {
            for number in (1..<Self.keptFiles).reversed() {
                rename("\(path).\(number)", "\(path).\(number + 1)")
            }
            guard rename(path, path + ".1") == 0 else { return "it can't be rotated: " + reason }
        }
        let file = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK, 0o600)
        guard file >= 0 else { return reason }
        defer { close(file) }
        while !bytes.isEmpty {
            let count = bytes.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
            guard count > 0 || errno == EINTR else { return reason }
            bytes = bytes.dropFirst(max(0, count))
        }
        // Pipes and terminals can't be synced.
        fdatasync(file)
        return nil
    }
}
