/// Traps with a message if an invariant is violated, in release builds too.
///
/// Use it for our own bugs only; invalid input from a network, a disk or a user must throw.
@inlinable
package func invariant(
    _ condition: @autoclosure () -> Bool,
    _ message: @autoclosure () -> String,
    file: StaticString = #fileID,
    line: UInt = #line
) {
    if !condition() {
        invariantFailed(message(), file: file, line: line)
    }
}

@usableFromInline
func invariantFailed(_ message: String, file: StaticString, line: UInt) -> Never {
    fatalError("broken invariant: \(message)", file: file, line: line)
}
