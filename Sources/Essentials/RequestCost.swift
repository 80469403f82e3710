/// Counts what a request costs while it is decoded, and refuses it before the memory is allocated (X3).
///
/// Both protocols use it, so that the same limits hold for every API and method.
package struct RequestCost {
    package enum Refusal: Error, Equatable, CustomStringConvertible {
        case tooManyElements
        case stringTooLong
        case tooManyCombiningMarks
        /// The node's memory budget has no space for the decoded request.
        case outOfMemory

        package var description: String {
            switch self {
            case .tooManyElements:
                "the request has too many list elements or fields; split it into several requests"
            case .stringTooLong:
                "a string in the request is longer than \(maxStringBytes) bytes; shorten it"
            case .tooManyCombiningMarks:
                "a string in the request has more than 30 consecutive combining marks; remove them"
            case .outOfMemory:
                "the node's memory for requests is used up; try again later, or send smaller requests"
            }
        }
    }

    /// The most strings and structures in all lists of a request together: enough for 100,000 topics of one partition.
    package static let maxElements = 1 << 18
    /// The most integers in lists, and fields that are encoded with a tag, in a request.
    package static let maxScalars = 1 << 20
    /// Kafka's limit for every string.
    package static let maxStringBytes = Int(Int16.max)
    /// The memory of one list element until the response is sent: its decoded form, its result and its response.
    package static let bytesPerElement = 512
    /// Smaller amounts are not charged, which keeps the budget's lock off the path of ordinary requests.
    private static let minCharge = 256 << 10

    /// The estimated memory of what has been counted.
    package private(set) var bytes = 0
    private var chargedBytes = 0
    private var elementsLeft = maxElements
    private var scalarsLeft = maxScalars
    private let charge: (Int) -> Bool

    /// - Parameter charge: counts more bytes against the memory budget, and returns `false` if the request must be refused.
    package init(charge: @escaping (Int) -> Bool = { _ in true }) {
        self.charge = charge
    }

    /// Returns a counter whose limits on elements and scalars are multiplied by `factor`.
    package func scaled(by factor: Double) -> RequestCost {
        var cost = self
        cost.elementsLeft = Int(Double(elementsLeft) * factor)
        cost.scalarsLeft = Int(Double(scalarsLeft) * factor)
        return cost
    }

    /// Counts strings or structures in a list.
    package mutating func add(elements count: Int) throws(Refusal) {
        elementsLeft -= count
        guard elementsLeft >= 0 else { throw .tooManyElements }
        try add(bytes: count * Self.bytesPerElement)
    }

    /// Counts integers in a list; most of them name a partition, which gets a result like any other element.
    package mutating func add(integers count: Int) throws(Refusal) {
        try add(fields: count)
        try add(bytes: count * Self.bytesPerElement)
    }

    /// Counts tagged fields, which take time to read even if they are unknown.
    package mutating func add(fields count: Int) throws(Refusal) {
        scalarsLeft -= count
        guard scalarsLeft >= 0 else { throw .tooManyElements }
    }

    /// Checks a string, and counts it twice: once decoded, and once repeated in the response.
    package mutating func add(string: String) throws(Refusal) {
        guard string.utf8.count <= Self.maxStringBytes else { throw .stringTooLong }
        guard string.isCheapToCompare else { throw .tooManyCombiningMarks }
        try add(bytes: 2 * string.utf8.count)
    }

    /// Counts bytes that are copied out of the request.
    package mutating func add(bytes count: Int) throws(Refusal) {
        bytes += count
        guard bytes - chargedBytes >= Self.minCharge else { return }
        guard charge(bytes - chargedBytes) else { throw .outOfMemory }
        chargedBytes = bytes
    }
}

extension String {
    /// Whether comparing or hashing this string takes time in proportion to its length.
    ///
    /// Swift normalizes strings for both, which is quadratic in the length of a run of combining marks: 32 kB of them
    /// take 0.1 seconds each time. Strings as short as names pass unchecked. Longer ones must keep the limit of Unicode's
    /// Stream-Safe Text Format (UAX #15), which no natural text reaches.
    package var isCheapToCompare: Bool {
        guard utf8.count > 256, utf8.contains(where: { $0 >= 0x80 }) else { return true }
        var run = 0
        for scalar in unicodeScalars {
            // Three Tibetan vowel signs in this range have no combining class, but decompose into marks that do.
            let isMark =
                scalar.properties.canonicalCombiningClass != .notReordered
                || (0x0F73...0x0F81).contains(scalar.value)
            run = isMark ? run + 1 : 0
            if run > 30 { return false }
        }
        return true
    }
}
