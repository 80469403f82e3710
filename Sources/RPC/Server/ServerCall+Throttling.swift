import NIOCore

/// Delays calls that exceed a quota.
extension ServerCall {
    /// Passes the call to `handler` after `wait`, unless it has ended by then.
    ///
    /// - Parameter keepsOrder: whether the call must not overtake the connection's earlier calls with this flag.
    package func start(
        after wait: Duration, keepsOrder: Bool, _ handler: @escaping (ServerCall) -> Void
    ) {
        let now = eventLoop.now
        var start = now + TimeAmount(wait)
        if keepsOrder, let last = connection.lastThrottledStart {
            start = max(start, last, now) + .nanoseconds(1)
        }
        guard start > now else { return handler(self) }
        if keepsOrder { connection.lastThrottledStart = start }
        let timer = eventLoop.assumeIsolated().scheduleTask(deadline: start) { [start] in
            if self.connection.lastThrottledStart == start {
                self.connection.lastThrottledStart = nil
            }
            guard !self.isClosed, !self.endIfRevoked() else { return }
            self.startTime = start
            self.onCancel = nil
            handler(self)
        }
        onCancel = { timer.cancel() }
    }

    /// Makes a stream unwritable for `wait`.
    ///
    /// - Parameter isThrottled: checked every second, since the quota may be raised meanwhile.
    package func pause(for wait: Duration, while isThrottled: @escaping () -> Bool) {
        let step = min(wait, .seconds(1))
        resumeTimer?.cancel()
        resumeTimer = eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(step)) {
            self.resumeTimer = nil
            if wait > step, !self.isClosed, isThrottled() {
                self.pause(for: wait - step, while: isThrottled)
            } else if self.isWritable {
                self.onWritable?()
            }
        }
    }
}
