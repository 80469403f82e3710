import Foundation
import Glibc

/// A blocking queue between threads.
final class Arrivals<Element: Sendable>: @unchecked Sendable {
    // `elements` is only touched with `condition` locked.
    private let condition = NSCondition()
    private var elements: [Element] = []

    func add(_ element: Element) {
        condition.lock()
        elements.append(element)
        if elements.count == 1 { condition.signal() }
        condition.unlock()
    }

    /// Waits for at least one element, and returns all of them.
    func take() -> [Element] {
        condition.lock()
        defer { condition.unlock() }
        while elements.isEmpty { condition.wait() }
        defer { elements = [] }
        return elements
    }
}
