import Essentials

/// Generates record values from JSON lines that compress realistically: 3:1 with lz4 and 5:1 with zstd.
///
/// Values are consecutive slices of a block that is larger than any codec's window.
struct BenchPayload {
    private let block: [UInt8]
    private let size: Int
    private var position = 0

    private static let blockBytes = 4 << 20

    init(size: Int) {
        self.size = size
        var generator = SeededGenerator(seed: 1)
        var block: [UInt8] = []
        let count = max(Self.blockBytes, 2 * size)
        block.reserveCapacity(count + 512)
        while block.count < count { Self.appendOrder(to: &block, &generator) }
        self.block = block
    }

    mutating func next<Result>(
        _ body: (UnsafeRawBufferPointer) throws -> Result
    ) rethrows -> Result {
        if position + size > block.count { position = 0 }
        defer { position += size }
        return try block.withUnsafeBytes { bytes in
            try body(UnsafeRawBufferPointer(rebasing: bytes[position..<(position + size)]))
        }
    }

    // MARK: JSON lines

    private static let firstNames = words(
        "Ada Ben Chen Dana Elif Femi Grace Hugo Ines Jonas Kemal Lena")
    private static let lastNames = words(
        "Abe Berg Costa Diaz Evans Fischer Garcia Haas Ito Jensen Kaya")
    private static let cities = words(
        "Accra Bergen Cusco Dakar Essen Fukuoka Graz Hanoi Izmir Jena Kyoto")
    private static let states = words("paid packed sent returned")

    private static func words(_ text: String) -> [[UInt8]] {
        text.split(separator: " ").map { Array($0.utf8) }
    }

    private static func appendOrder(
        to block: inout [UInt8], _ generator: inout SeededGenerator
    ) {
        func add(_ text: StaticString) {
            block.append(
                contentsOf: UnsafeBufferPointer(
                    start: text.utf8Start, count: text.utf8CodeUnitCount))
        }
        func add(oneOf words: [[UInt8]]) {
            block.append(contentsOf: words[Int.random(in: 0..<words.count, using: &generator)])
        }
        func add(numberBelow limit: Int) {
            block.append(contentsOf: String(Int.random(in: 0..<limit, using: &generator)).utf8)
        }
        add(#"{"order":"#)
        add(numberBelow: 1_000_000_000)
        add(#","customer":""#)
        add(oneOf: firstNames)
        add(" ")
        add(oneOf: lastNames)
        add(#"","city":""#)
        add(oneOf: cities)
        add(#"","status":""#)
        add(oneOf: states)
        add(#"","items":["#)
        for number in 0..<Int.random(in: 1...3, using: &generator) {
            if number > 0 { add(",") }
            add(#"{"sku":"#)
            add(numberBelow: 1_000_000)
            add(#","quantity":"#)
            add(numberBelow: 10)
            add(#","cents":"#)
            add(numberBelow: 30_000)
            add("}")
        }
        add("]}\n")
    }
}
