package import Access
import Configuration
package import Essentials

/// Filters responses down to the resources that one caller may describe (X8); nothing is logged.
package struct Visibility: Sendable {
    private let authorizer: Authorizer
    private let caller: Caller

    package init(_ authorizer: Authorizer, for caller: Caller) {
        self.authorizer = authorizer
        self.caller = caller
    }

    package func includes(_ resource: AccessResource) -> Bool {
        authorizer.allows(.describe, resource, to: caller)
    }

    package func filter<Item>(_ items: [Item], by resource: (Item) -> AccessResource) -> [Item] {
        guard authorizer.mode == .enforce else { return items }
        // A topic's partitions are adjacent, and share one decision.
        var last: (resource: AccessResource, isVisible: Bool)?
        return items.filter { item in
            let resource = resource(item)
            if let last, last.resource == resource { return last.isVisible }
            let isVisible = includes(resource)
            last = (resource, isVisible)
            return isVisible
        }
    }

    /// Returns a bit for each operation that the caller may perform, as in Kafka's protocol (KIP-430).
    package func operations(on resource: AccessResource) -> Int32 {
        resource.kind.operations.reduce(0) { bits, operation in
            authorizer.allows(operation, resource, to: caller)
                ? bits | 1 << Int32(operation.rawValue) : bits
        }
    }
}
