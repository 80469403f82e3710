/// Identifies a request that awaits its response; the coordinator's driver never reuses an id.
package struct PendingRequestID: Hashable, Sendable {
    package var number: UInt64

    package init(_ number: UInt64) { self.number = number }
}
