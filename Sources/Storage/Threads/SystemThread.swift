import Glibc

@_silgen_name("pthread_setname_np")
private func setThreadName(_ thread: pthread_t, _ name: UnsafePointer<CChar>) -> Int32

/// A named thread for blocking work, which must be either joined or detached.
///
/// For a queue of short jobs, use a `WorkerPool`.
package struct SystemThread: Sendable {
    private final class Start: Sendable {
        let name: String
        let body: @Sendable () -> Void

        init(name: String, body: @escaping @Sendable () -> Void) {
            self.name = name
            self.body = body
        }
    }

    private let handle: pthread_t

    /// Starts a thread, or returns `nil` if the system refuses to create one.
    ///
    /// - Parameter name: what `top -H` and debuggers show; Linux ignores a name of more than 15 bytes.
    package init?(name: String, _ body: @escaping @Sendable () -> Void) {
        let start = Unmanaged.passRetained(Start(name: name, body: body))
        var handle = pthread_t()
        let code = pthread_create(
            &handle, nil,
            { argument in
                guard let argument else { return nil }
                let start = Unmanaged<Start>.fromOpaque(argument).takeRetainedValue()
                _ = setThreadName(pthread_self(), start.name)
                start.body()
                return nil
            }, start.toOpaque())
        guard code == 0 else {
            start.release()
            return nil
        }
        self.handle = handle
    }

    /// Starts an essential detached thread, and traps if it cannot be created.
    package static func detach(name: String, _ body: @escaping @Sendable () -> Void) {
        guard let thread = SystemThread(name: name, body) else {
            fatalError(
                "cannot start the thread \(name); raise the process's thread or memory limit")
        }
        thread.detach()
    }

    func detach() { pthread_detach(handle) }

    /// Blocks until the thread has exited.
    package func join() { pthread_join(handle, nil) }

    /// Calls `body` concurrently with each number below `count`, and returns when all calls have returned.
    static func forEach(_ count: Int, name: String, _ body: @escaping @Sendable (Int) -> Void) {
        let threads = (0..<count).compactMap { number in
            // The caller's thread takes the last number, and those for which no thread can be started.
            let thread = number < count - 1 ? SystemThread(name: name, { body(number) }) : nil
            if thread == nil { body(number) }
            return thread
        }
        for thread in threads { thread.join() }
    }
}
