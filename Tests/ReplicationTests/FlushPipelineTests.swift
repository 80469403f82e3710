import Essentials
import Replication
import Testing

@Suite struct FlushPipelineTests {
    private func time(_ milliseconds: Int) -> MonotonicTime { .zero + .milliseconds(milliseconds) }

    /// Returns a pipeline whose last flush took `milliseconds`, and whose next started at 1,000 ms.
    private func running(after milliseconds: Int, isLarge: Bool = false) -> FlushPipeline {
        var pipeline = FlushPipeline()
        pipeline.started(isLarge: false, now: time(0))
        pipeline.completed(now: time(milliseconds))
        pipeline.started(isLarge: isLarge, now: time(1_000))
        return pipeline
    }

    @Test func aFastDiskRunsOneFlushAtATime() {
        var pipeline = running(after: 1)
        #expect(pipeline.decide(hasNewRecords: true, now: time(1_050)) == .waitForCompletion)
        pipeline.completed(now: time(1_050))
        #expect(pipeline.decide(hasNewRecords: false, now: time(1_050)) == .start)
    }

    @Test func aSlowDiskOverlapsEvenlySpacedFlushesUpToTheLimit() {
        var pipeline = running(after: 80)
        for index in 1..<FlushPipeline.maxRunning {
            let due = time(1_000 + 10 * index)
            #expect(pipeline.decide(hasNewRecords: true, now: time(1_001)) == .waitUntil(due))
            #expect(pipeline.decide(hasNewRecords: true, now: due) == .start)
            pipeline.started(isLarge: false, now: due)
        }
        #expect(pipeline.decide(hasNewRecords: true, now: time(1_080)) == .waitForCompletion)
        pipeline.completed(now: time(1_080))
        #expect(pipeline.decide(hasNewRecords: true, now: time(1_080)) == .start)
    }

    @Test func aFlushWithoutNewRecordsDoesNotOverlap() {
        let pipeline = running(after: 80)
        #expect(pipeline.decide(hasNewRecords: false, now: time(1_050)) == .waitForCompletion)
    }

    @Test func nothingOverlapsALargeFlush() {
        var pipeline = running(after: 80, isLarge: true)
        #expect(pipeline.decide(hasNewRecords: true, now: time(1_050)) == .waitForCompletion)
        pipeline.completed(now: time(1_080))
        pipeline.started(isLarge: false, now: time(1_080))
        #expect(pipeline.decide(hasNewRecords: true, now: time(1_090)) == .start)
    }
}
