import Essentials
import NIOCore
import Records
import Testing

@Suite struct RecordSearchTests {
    private static let values = [
        #"{"customer":{"id":42},"items":[{"sku":"A"},{"sku":"B"}]}"#, "plain needle text",
        #"{"customer":{"id":"7"}}"#, "",
    ]

    /// Offsets 10 to 13, with the keys k0 to k3 and the timestamps 1,000 to 1,003.
    private func batch(_ codec: Compression = .none) -> ByteBuffer {
        var builder = RecordBatchBuilder()
        for (index, value) in Self.values.enumerated() {
            let headers = [
                RecordHeader(name: "pad", value: ByteBuffer(repeating: 0, count: 300)),
                RecordHeader(name: "h\(index % 2)", value: ByteBuffer(string: "v\(index)")),
            ]
            builder.append(
                key: ByteBuffer(string: "k\(index)"),
                value: value.isEmpty ? nil : ByteBuffer(string: value), headers: headers,
                timestamp: 1_000 + Int64(index))
        }
        return builder.finish(baseOffset: 10, compression: codec)
    }

    private func batch(value: ByteBuffer, at offset: Offset = 0, _ codec: Compression = .none)
        -> ByteBuffer
    {
        var builder = RecordBatchBuilder()
        builder.append(key: nil, value: value, timestamp: 0)
        return builder.finish(baseOffset: offset, compression: codec)
    }

    /// Returns the matching offsets, after the prefilter that a broker applies.
    private func find(
        in batch: ByteBuffer, _ set: (inout RecordFilter) throws -> Void
    ) throws -> [Int64] {
        var filter = RecordFilter()
        try set(&filter)
        let header = try RecordBatchHeader(batch, at: 0)
        guard batch.withUnsafeReadableBytes({ filter.mayMatch(header, $0) }) else { return [] }
        var search = RecordSearch(filter, maxHits: 100, maxHitBytes: 1_000)
        _ = try search.scan(through: batch, at: 0..<100, leavingOut: AbortedRecords())
        return search.hits.map(\.record.offset.rawValue)
    }

    private func matches(_ json: String, _ path: String, _ value: String? = nil) throws -> Bool {
        try find(in: batch(value: ByteBuffer(string: json))) {
            $0.json = try JSONCondition(path: path, value: value)
        } == [0]
    }

    @Test(arguments: Compression.allCases)
    func everyConditionFindsItsRecords(_ codec: Compression) throws {
        let batch = batch(codec)
        #expect(try RecordBatchHeader(batch, at: 0).compression == codec)
        #expect(try find(in: batch) { _ in } == [10, 11, 12, 13])
        #expect(try find(in: batch) { $0.key = Array("k2".utf8) } == [12])
        #expect(try find(in: batch) { $0.key = Array("k".utf8) } == [])
        #expect(try find(in: batch) { $0.text = Array("needle".utf8) } == [11])
        #expect(try find(in: batch) { $0.text = Array("k3".utf8) } == [13])
        #expect(try find(in: batch) { $0.text = Array("v1".utf8) } == [])
        #expect(try find(in: batch) { $0.headerName = Array("h1".utf8) } == [11, 13])
        #expect(try find(in: batch) { ($0.fromTime, $0.toTime) = (1_001, 1_003) } == [11, 12])
        let json = try JSONCondition(path: "customer.id", value: "7")
        #expect(try find(in: batch) { $0.json = json } == [12])
    }

    @Test func allConditionsHaveToBeMetByOneRecord() throws {
        let (name, text) = (Array("h1".utf8), Array("needle".utf8))
        #expect(
            try find(in: batch()) { ($0.headerName, $0.headerValue) = (name, Array("v3".utf8)) }
                == [13])
        #expect(
            try find(in: batch()) { ($0.headerName, $0.headerValue) = (name, Array("v2".utf8)) }
                == [])
        #expect(try find(in: batch()) { ($0.key, $0.text) = (Array("k0".utf8), text) } == [])
    }

    @Test func aPathLeadsThroughObjectsAndArrays() throws {
        let json = #" { "a": {"x": "}\"", "b": [1, {"c": true}, [null, -1.5e3]]}, "a.b": "dot" } "#
        let found: [(String, String?)] = [
            ("a", nil), ("$", nil), ("$.a.b[0]", "1"), ("a.b[1].c", "true"), ("a.b[*].c", nil),
            ("a.b[2][0]", "null"), ("a.*[2][*]", "-1.5e3"), (#"["a.b"]"#, "dot"), ("a.x", "}\""),
        ]
        for (path, value) in found { #expect(try matches(json, path, value), "\(path)") }
        let missed: [(String, String?)] = [
            ("b", nil), ("a.b[3]", nil), ("a.b[0]", "2"), ("a.b", "1"), ("a[0]", nil),
            ("a.x.y", nil),
        ]
        for (path, value) in missed { #expect(try !matches(json, path, value), "\(path)") }
    }

    @Test func escapesAreReadAsWhatTheyStandFor() throws {
        #expect(try matches(#"{"n\u0061me":"Z\u00fcrich \ud83d\ude00"}"#, "name", "Zürich 😀"))
        #expect(try matches(#"{"url":"a\/b\n"}"#, "url", "a/b\n"))
        #expect(try !matches(#"{"a":"\u00"}"#, "a", "x"))
    }

    @Test(arguments: ["a..b", "a.", "a[", "a[x]", "a[-1]", "a[0]b", #"["a"#, "a[99999999999]"])
    func anInvalidPathIsRejected(_ path: String) {
        #expect(throws: Failure.self) { try JSONCondition(path: path, value: nil) }
    }

    @Test func deepOrTruncatedValuesDoNotMatch() throws {
        let deep = String(repeating: "[", count: 200_000)
        #expect(try !matches(#"{"x":\#(deep),"a":1}"#, "a"))
        #expect(try matches(#"{"x":\#(deep)\#(deep.replacing("[", with: "]")),"a":1}"#, "a"))
        let whole = #"{"x":["\\",{"y":"\u0041"}],"a":{"b":"end"}}"#
        for count in 0..<whole.count - 2 {
            #expect(try !matches(String(whole.prefix(count)), "a.b", "end"))
        }
    }

    @Test func aSearchStopsAtItsLastHitAndKeepsToItsOffsets() throws {
        var search = RecordSearch(RecordFilter(), maxHits: 2, maxHitBytes: 1_000)
        #expect(try search.scan(through: batch(), at: 11..<99, leavingOut: .init()) == 13)
        #expect(search.isFull && search.hits.map(\.record.offset) == [11, 12])
    }

    @Test func largeRecordsAreTruncatedAtACharacterBoundary() throws {
        var search = RecordSearch(RecordFilter(), maxHits: 9, maxHitBytes: 5)
        _ = try search.scan(
            through: batch(value: ByteBuffer(string: "äöüß")), at: 0..<1, leavingOut: .init())
        _ = try search.scan(through: batch(), at: 13..<14, leavingOut: .init())
        #expect(search.hits.map(\.isTruncated) == [true, true])
        #expect(search.hits.map(\.valueBytes) == [8, nil])
        #expect(search.hits.first?.record.value == ByteBuffer(string: "äö"))
        #expect(search.hits.last?.record.headers.map(\.name) == ["pad"])
    }

    @Test func allPartsOfAHitShareOneLimit() throws {
        var search = RecordSearch(RecordFilter(), maxHits: 1, maxHitBytes: 42)
        _ = try search.scan(through: batch(), at: 0..<99, leavingOut: .init())
        let record = try #require(search.hits.first?.record)
        let parts = [record.key, record.value] + record.headers.map(\.value)
        #expect(parts.map { $0?.readableBytes } == [2, 20, 17])
    }

    @Test func aHitThatExceedsTheResponseLimitIsDeferred() throws {
        let value = ByteBuffer(repeating: 0, count: 3 << 20)
        var batches = batch(value: value)
        batches.writeImmutableBuffer(batch(value: value, at: 1))
        var search = RecordSearch(RecordFilter(), maxHits: 9, maxHitBytes: 8 << 20)
        #expect(try search.scan(through: batches, at: 0..<2, leavingOut: .init()) == 1)
        #expect(search.isFull && search.hits.count == 1)
    }

    @Test func abortedRecordsAndMarkersAreNotFound() throws {
        var batches = ByteBuffer()
        for offset: Offset in [0, 1, 2] {
            var builder = RecordBatchBuilder(isControl: offset == 1, isTransactional: true)
            builder.producerID = 7
            builder.append(key: nil, value: ByteBuffer(string: "x"), timestamp: 0)
            batches.writeImmutableBuffer(builder.finish(baseOffset: offset))
        }
        var aborted = AbortedRecords()
        aborted.add(producerID: 7, from: 0, to: 1)
        var search = RecordSearch(RecordFilter(), maxHits: 9, maxHitBytes: 9)
        _ = try search.scan(through: batches, at: 0..<3, leavingOut: aborted)
        #expect(search.hits.map(\.record.offset) == [2])
    }

    @Test func decompressionPerScanIsBounded() throws {
        var batches = ByteBuffer()
        for offset: Offset in [0, 1, 2] {
            batches.writeImmutableBuffer(
                batch(value: ByteBuffer(repeating: 0, count: 5 << 20), at: offset, .zstd))
        }
        var search = RecordSearch(RecordFilter(), maxHits: 9, maxHitBytes: 9)
        #expect(try search.scan(through: batches, at: 0..<3, leavingOut: .init()) == 2)
    }

    @Test(arguments: Compression.allCases)
    func batchesWithWrongBytesNeverTrap(_ codec: Compression) throws {
        var random = SeededGenerator(seed: 17)
        var filter = RecordFilter()
        filter.json = try JSONCondition(path: "items[*].*", value: nil)
        for round in 0..<2_000 {
            var bytes = batch(codec)
            for _ in 0..<3 {
                let index = Int.random(in: 0..<bytes.readableBytes, using: &random)
                bytes.setInteger(UInt8.random(in: 0...255, using: &random), at: index)
            }
            var search = RecordSearch(
                round.isMultiple(of: 2) ? filter : RecordFilter(), maxHits: 9, maxHitBytes: 9)
            _ = try? search.scan(through: bytes, at: 0..<Offset.max, leavingOut: .init())
        }
    }
}
