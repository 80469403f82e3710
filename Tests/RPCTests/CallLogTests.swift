import Essentials
import Logging
import Synchronization
import Testing

@testable import RPC

@Suite("Logging of slow and failed calls")
struct CallLogTests {
    /// Keeps the lines for the test.
    private final class Lines: Sendable {
        let all = Mutex<[Logger.Metadata]>([])
    }

    private struct Handler: LogHandler {
        let lines: Lines
        var logLevel = Logger.Level.info
        var metadata: Logger.Metadata = [:]

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            lines.all.withLock { $0.append(event.metadata ?? [:]) }
        }
    }

    private let caller = Caller(
        address: "10.0.0.7:1", listener: "", connection: ObjectIdentifier(CallLogTests.self))

    @Test func aStormOfSlowCallsIsCountedAndNotWritten() {
        let lines = Lines()
        let log = CallLog(
            slowTime: .seconds(1), logger: Logger(label: "test") { _ in Handler(lines: lines) })
        #expect(!log.isSlow(nanoseconds: 1_000_000_000) && log.isSlow(nanoseconds: 1_000_000_001))
        for _ in 0..<1_000 {
            log.logSlowCall("t.T/Do", nanoseconds: 2_000_000_000, caller: caller, trace: nil)
        }
        let written = lines.all.withLock { $0 }
        // The clock may pass into another second or two meanwhile.
        #expect(written.count >= 10 && written.count < 100)
        #expect(written.first?["ms"] == "2000" && written.first?["peer"] == "10.0.0.7:1")
    }

    @Test func clientErrorsAreLoggedOnlyAtDebugLevel() {
        let lines = Lines()
        let log = CallLog(
            slowTime: .seconds(1), logger: Logger(label: "test") { _ in Handler(lines: lines) })
        let trace = TraceContext("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
        log.failed("t.T/Do", Failure(.notLeaderOrFollower, "no"), caller: caller, trace: trace)
        log.failed("t.T/Do", Failure(.kafkaStorageError, "disk"), caller: caller, trace: trace)
        let written = lines.all.withLock { $0 }
        #expect(written.count == 1)
        #expect(written.first?["trace"] == "4bf92f3577b34da6a3ce929d0e0e4736")
    }

    @Test(
        arguments: [
            "", "00", "00-0-0-0", "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
            "01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-\n",
        ])
    func anInvalidTraceContextIsIgnored(text: String) {
        #expect(TraceContext(text) == nil)
    }

    @Test func aLaterTraceVersionMayHaveMoreFields() {
        let text = "01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more"
        #expect(TraceContext(text)?.traceID == "4bf92f3577b34da6a3ce929d0e0e4736")
    }
}
