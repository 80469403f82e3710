import Configuration
import Essentials
import FoundationEssentials
import Glibc
import Storage
import Synchronization

/// Writes `audit.log.file`, one JSON line per event, off the event loops; thread-safe.
///
/// The file is reopened for each batch of lines, so another tool may rename or remove it at any time.
package final class AuditFile: Sendable {
    enum Event: String {
        case authentication, authorization, change
    }

    enum Outcome: String {
        case success, failure, denied
        /// Some of the partitions were changed.
        case partial
        /// The request would have been denied, but `authorization` is `log`.
        case unenforced
        /// The client disconnected or the request timed out; the change may have been applied.
        case unknown
    }

    /// Ordered JSON fields; those with a `nil` value are omitted.
    typealias Fields = KeyValuePairs<String, String?>

    private struct Source: Hashable {
        var host: String
        var principal: Principal
    }

    private struct State {
        var queue: [UInt8] = []
        /// When the writer started its current batch; `nil` while it is idle.
        var writingSince: MonotonicTime?
        /// The write error of the last batch.
        var error: String?
        var windowEnd = MonotonicTime.zero
        /// The rate-limited events in this window.
        var failuresBySource: [Source: Int] = [:]
        var totalFailures = 0
        /// The principals that were authorized for an administrative operation, and when each entry expires.
        var administrators: [Principal: MonotonicTime] = [:]
        /// The events dropped since the last `dropped` line.
        var dropped: [Event: Int] = [:]
    }

    /// Any client can cause failures, so they are limited per window: per principal and host, and in total.
    static let maxFailuresPerSource = 1_000
    private static let maxFailures = 10_000
    private static let window = Duration.seconds(60)
    /// Longer than any administrative request stays open.
    private static let administratorPeriod = Duration.seconds(600)
    private static let maxQueuedBytes = 8 << 20
    private static let maxRotatedFiles = 9
    private static let maxWriteTime = Duration.seconds(30)

    private let path: String
    private let maxBytes: Int
    private let node: NodeID
    private let writer = WorkerPool(name: "audit-log", threads: 1)
    // A lock, because events occur on all event loops.
    private let state = Mutex(State())

    /// Returns `nil` if no audit log is configured.
    init?(_ configuration: NodeConfiguration) {
        guard let path = configuration.auditLogFile else { return nil }
        self.path = path
        maxBytes = configuration.auditLogMaxBytes
        node = configuration.nodeID
    }

    deinit { writer.stop() }

    /// Creates the file, so that an invalid setting fails the node's startup.
    func create() throws(Failure) {
        var nothing: ArraySlice<UInt8> = []
        if let error = append(&nothing) { throw Failure(.invalidConfig, problem(error)) }
    }

    /// The health finding if the file cannot be written.
    package var problem: String? {
        let now = SystemClock.now
        let error = state.withLock { state in
            let isStuck = state.writingSince.map { now - $0 > Self.maxWriteTime } ?? false
            return isStuck ? "a write is hanging" : state.error
        }
        return error.map { problem($0) }
    }

    private func problem(_ error: String) -> String {
        "the audit log \(path) can't be written: \(error); check its directory, permissions and free space, or "
            + "change audit.log.file"
    }

    // MARK: Events

    /// Records that the caller was authorized to create, delete or alter a resource.
    func recordAdministrator(_ caller: Caller) {
        let end = SystemClock.now + Self.administratorPeriod
        state.withLock { $0.administrators[caller.principal] = end }
    }

    /// Returns whether an event may represent a change, which exempts it from the rate limit and the short field limit.
    ///
    /// X10: any client can cause `unknown` by disconnecting, so it counts only for callers authorized for a change.
    func mayHaveChangedState(_ outcome: Outcome, of caller: Caller) -> Bool {
        switch outcome {
        case .success, .partial: true
        case .unknown:
            caller.isNode || state.withLock { $0.administrators[caller.principal] != nil }
        case .failure, .denied, .unenforced: false
        }
    }

    /// Queues a line; `fields` is not evaluated if the event is dropped.
    func write(_ event: Event, _ outcome: Outcome, of caller: Caller, fields: () -> Fields) {
        let isChanged = mayHaveChangedState(outcome, of: caller)
        let (source, now) = (
            Source(host: caller.host, principal: caller.principal), SystemClock.now
        )
        let isAdmitted = state.withLock { state in
            if now >= state.windowEnd {
                (state.windowEnd, state.failuresBySource, state.totalFailures) = (
                    now + Self.window, [:], 0
                )
            }
            // X10: every event is written or counted. Half of the queue is reserved for applied changes.
            let isAdmitted =
                isChanged
                ? state.queue.count < Self.maxQueuedBytes
                : state.queue.count < Self.maxQueuedBytes / 2
                    && state.totalFailures < Self.maxFailures
                    && state.failuresBySource[source, default: 0] < Self.maxFailuresPerSource
            if !isAdmitted {
                state.dropped[event, default: 0] += 1
            } else if !isChanged {
                state.failuresBySource[source, default: 0] += 1
                state.totalFailures += 1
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
        // After an error, only `poll` retries.
        if !isFailing { startWriter() }
    }

    private func line(_ event: String, _ members: [String]) -> String {
        let time = Date(timeIntervalSince1970: Double(SystemClock.unixMilliseconds) / 1_000)
            .formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        return #"{"time":"\#(time)","node":\#(node.rawValue),"event":"\#(event)","#
            + members.joined(separator: ",") + "}\n"
    }

    /// Returns a JSON string that has no raw line separators or terminal control characters.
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

    // MARK: Writer

    /// Writes the counts of dropped events, and retries after an error; called every second.
    package func poll() {
        let now = SystemClock.now
        state.withLock { state in
            state.administrators = state.administrators.filter { $0.value > now }
            // While writes fail, the counts accumulate here instead of filling the queue.
            guard !state.dropped.isEmpty, state.error == nil,
                state.queue.count < Self.maxQueuedBytes
            else { return }
            let counts = state.dropped.map { "\"\($0.key.rawValue)\":\($0.value)" }.sorted()
            state.queue += line("dropped", counts).utf8
            state.dropped = [:]
        }
        startWriter()
    }

    /// Waits until all events are written, a write fails, or the timeout expires.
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

    /// Appends the bytes to the file; on failure, leaves the unwritten rest in `bytes` and returns the error.
    private func append(_ bytes: inout ArraySlice<UInt8>) -> String? {
        var reason: String { String(cString: strerror(errno)) }
        var status = stat()
        if maxBytes > 0, lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            status.st_size >= maxBytes, bytes.starts(with: #"{"time""#.utf8)
        {
            for number in (1..<Self.maxRotatedFiles).reversed() {
                rename("\(path).\(number)", "\(path).\(number + 1)")
            }
            guard rename(path, path + ".1") == 0 else { return "rotation failed: " + reason }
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
