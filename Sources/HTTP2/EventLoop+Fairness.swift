import NIOCore

extension EventLoop {
    /// Runs `body` after the event loop has polled its sockets.
    ///
    /// Tasks passed to `execute`, and the tasks that they enqueue, all run before the next poll, so a chain of them
    /// would starve every other connection (S17).
    func executeAfterNextPoll(_ body: @escaping @Sendable () -> Void) {
        _ = scheduleTask(in: .microseconds(20), body)
    }
}
