import Testing

@testable import Replicas

/// Finding the record with the largest timestamp by repeated timestamp lookups.
@Suite struct NewestRecordSearchTests {
    /// Returns the record's index and the number of lookups.
    private func find(in timestamps: [Int64]) -> (place: Int?, questions: Int) {
        var search = MaxTimestampSearch()
        var place: Int?
        var questions = 0
        while let question = search.nextLookup, questions < 1000 {
            questions += 1
            switch question {
            case .last: search.record(timestamps.last)
            case .since(let time):
                let found = timestamps.firstIndex { $0 >= time }
                place = found ?? place
                search.record(found.map { timestamps[$0] })
            }
        }
        return (place, questions)
    }

    @Test func sortedTimestampsTakeThreeLookups() {
        let found = find(in: [1, 5, 5, 9, 1_700_000_000_000])
        #expect(found.place == 4 && found.questions == 3)
    }

    @Test func findsTheFirstRecordWithTheLargestTimestamp() {
        #expect(find(in: []).place == nil)
        #expect(find(in: [-1, -1]).place == nil)
        #expect(find(in: [7, -1]).place == 0)
        #expect(find(in: [3, .max, 4]).place == 1)
        #expect(find(in: [.max - 1, 0]).place == 0)
        var generator = SystemRandomNumberGenerator()
        for _ in 0..<1000 {
            let largest = Int64(1) << Int64.random(in: 0..<62, using: &generator)
            let timestamps = (0..<8).map { _ in Int64.random(in: 0...largest, using: &generator) }
            let found = find(in: timestamps)
            #expect(
                found.place == timestamps.firstIndex(of: timestamps.max() ?? 0), "\(timestamps)")
            #expect(found.questions < 200)
        }
    }
}
