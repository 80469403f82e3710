import Testing

@testable import Replicas

/// Finding the record with the largest timestamp by repeated timestamp lookups.
@Suite struct NewestRecordSearchTests {
    /// Returns the record's index and the number of lookups.
    private func find(in timestamps: [Int64]) -> (position: Int?, lookups: Int) {
        var search = MaxTimestampSearch()
        var position: Int?
        var lookups = 0
        while let lookup = search.nextLookup, lookups < 1000 {
            lookups += 1
            switch lookup {
            case .last: search.record(timestamps.last)
            case .since(let time):
                let found = timestamps.firstIndex { $0 >= time }
                position = found ?? position
                search.record(found.map { timestamps[$0] })
            }
        }
        return (position, lookups)
    }

    @Test func sortedTimestampsTakeThreeLookups() {
        let found = find(in: [1, 5, 5, 9, 1_700_000_000_000])
        #expect(found.position == 4 && found.lookups == 3)
    }

    @Test func findsTheFirstRecordWithTheLargestTimestamp() {
        #expect(find(in: []).position == nil)
        #expect(find(in: [-1, -1]).position == nil)
        #expect(find(in: [7, -1]).position == 0)
        #expect(find(in: [3, .max, 4]).position == 1)
        #expect(find(in: [.max - 1, 0]).position == 0)
        var generator = SystemRandomNumberGenerator()
        for _ in 0..<1000 {
            let largest = Int64(1) << Int64.random(in: 0..<62, using: &generator)
            let timestamps = (0..<8).map { _ in Int64.random(in: 0...largest, using: &generator) }
            let found = find(in: timestamps)
            #expect(
                found.position == timestamps.firstIndex(of: timestamps.max() ?? 0), "\(timestamps)")
            #expect(found.lookups < 200)
        }
    }
}
