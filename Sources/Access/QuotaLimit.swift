/// The value of a quota, in the unit of its `QuotaKind`.
package enum QuotaLimit: Hashable, Sendable, ExpressibleByIntegerLiteral, CustomStringConvertible {
    case integer(Int64)
    /// A value that `Int64` cannot represent.
    case fractional(Double)

    package init(integerLiteral value: Int64) { self = .integer(value) }

    package init(_ value: Double) {
        // Java's Long.MAX_VALUE, which stands for no limit, arrives rounded up.
        let integer = value == Double(Int64.max) ? Int64.max : Int64(exactly: value)
        self = integer.map { .integer($0) } ?? .fractional(value)
    }

    package var value: Double {
        switch self {
        case .integer(let value): Double(value)
        case .fractional(let value): value
        }
    }

    package var description: String {
        switch self {
        case .integer(let value): "\(value)"
        case .fractional(let value): "\(value)"
        }
    }
}
