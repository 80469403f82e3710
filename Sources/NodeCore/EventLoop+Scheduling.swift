import NIOCore
import NIOPosix

extension EventLoop {
    /// Runs `body` immediately if called on this loop, and otherwise submits it, preserving the caller's order.
    package func executeInlineOrEnqueue(_ body: @escaping @Sendable () -> Void) {
        if inEventLoop {
            body()
        } else {
            execute(body)
        }
    }

    /// Runs the next step of a long task in a later tick of this loop, without starving the loop's sockets (S17).
    ///
    /// An event loop polls its sockets only when no task is ready, so tasks that submit themselves again with `execute`
    /// block all I/O until they end. A short delay for each is not enough, because one task's delay elapses while
    /// another runs. Therefore all such tasks of a loop share a time slice, and pause together when it is used up.
    package func executeYielding(_ step: @escaping @Sendable () -> Void) {
        execute { TimeSlice.current.run(step, on: self) }
    }
}

/// How long the yielding tasks of one event loop have run without a pause.
///
/// `@unchecked Sendable`: each thread has its own.
private final class TimeSlice: @unchecked Sendable {
    private static let length = TimeAmount.milliseconds(2)
    private static let pauseLength = TimeAmount.microseconds(100)
    private static let threadLocal = ThreadSpecificVariable<TimeSlice>()

    private var used = TimeAmount.zero
    private var resumeAt = NIODeadline.distantPast

    static var current: TimeSlice {
        if let slice = threadLocal.currentValue { return slice }
        let slice = TimeSlice()
        threadLocal.currentValue = slice
        return slice
    }

    func run(_ step: @escaping @Sendable () -> Void, on loop: any EventLoop) {
        let start = loop.now
        // The pause starts only now, after the tasks that the last step has submitted.
        if used >= Self.length { (used, resumeAt) = (.zero, start + Self.pauseLength) }
        guard start >= resumeAt else {
            loop.scheduleTask(deadline: resumeAt) { self.run(step, on: loop) }
            return
        }
        step()
        used += loop.now - start
    }
}
