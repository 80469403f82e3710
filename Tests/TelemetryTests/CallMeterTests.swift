import Essentials
import Testing

@testable import Telemetry

@Suite("Request metrics")
struct CallMeterTests {
    private final class Loop {}

    @Test func theCallsOfAllEventLoopsAreAddedUpByMethod() {
        let meters = CallMeters(protocol: "kafka", methods: ["Fetch", "Produce"])
        let loops = [Loop(), Loop()]
        for loop in loops {
            meters.meter(of: loop).recordCompletion(1, nanoseconds: 2_000_000)
            meters.meter(of: loop).recordError(1, "NOT_LEADER_OR_FOLLOWER")
        }
        var samples = MetricSamples()
        meters.collect(into: &samples)
        let lines = "\(samples)".split(separator: "\n")
        #expect(
            lines.contains(
                "millrace_request_duration_seconds_count{protocol=\"kafka\",method=\"Produce\"} 2"))
        #expect(
            lines.last?.hasSuffix("method=\"Produce\",error=\"NOT_LEADER_OR_FOLLOWER\"} 2") == true)
        #expect(!"\(samples)".contains("Fetch"))
    }

    @Test func aStreamCountsWhileItLasts() {
        let meters = CallMeters(protocol: "http", methods: ["Follow"])
        let loop = Loop()
        func page() -> String {
            var samples = MetricSamples()
            meters.collect(into: &samples)
            return "\(samples)"
        }
        meters.meter(of: loop).streamBegan(0)
        #expect(page().hasSuffix("{protocol=\"http\",method=\"Follow\"} 1\n"))
        meters.meter(of: loop).streamEnded(0)
        #expect(page() == "")
    }
}
