import Essentials
import Testing

/// The limits that hold for every request (X3), and for the error messages of a response (X4).
@Suite struct RequestCostTests {
    private func rejection(of text: String) -> RequestCost.Refusal? {
        var cost = RequestCost()
        do throws(RequestCost.Refusal) {
            try cost.add(string: text)
            return nil
        } catch {
            return error
        }
    }

    @Test func stringsHaveKafkasLimit() {
        #expect(rejection(of: String(repeating: "x", count: 32_767)) == nil)
        #expect(rejection(of: String(repeating: "x", count: 32_768)) == .stringTooLong)
    }

    @Test(arguments: ["\u{301}", "\u{301}\u{323}", "\u{344}", "\u{F73}", "\u{1D165}"])
    func aLongRunOfCombiningMarksIsRefused(marks: String) {
        #expect(rejection(of: "a" + String(repeating: marks, count: 200)) == .tooManyCombiningMarks)
    }

    @Test(arguments: ["Tie\u{302}\u{301}ng Vie\u{323}\u{302}t ", "日本語", "हिन्दी", "👩‍👩‍👧"])
    func naturalTextIsAccepted(word: String) {
        #expect(rejection(of: String(repeating: word, count: 500)) == nil)
    }

    @Test func onlyCostlyRequestsAreCharged() throws {
        var charges: [Int] = []
        var cost = RequestCost { bytes in
            charges.append(bytes)
            return charges.count < 2
        }
        try cost.add(elements: 10)
        #expect(charges == [])
        try cost.add(integers: 990)
        #expect(charges == [1_000 * RequestCost.bytesPerElement])
        #expect(throws: RequestCost.Refusal.outOfMemory) { try cost.add(elements: 1_000) }
    }

    @Test func aFailureQuotesOnlyTheEndsOfALongInput() {
        let name = String(repeating: "x", count: 1_000_000)
        let message = Failure(.invalidRequest, "there is no '\(name)'; try another").message
        #expect(message.utf8.count <= 4_096)
        #expect(message.hasPrefix("there is no 'x") && message.hasSuffix("x'; try another"))
    }

    @Test func onlyTheFirstErrorsOfAResponseKeepTheirMessages() {
        var budget = ErrorMessageBudget()
        let message = String(repeating: "x", count: 1_024)
        let kept = (0..<1_000).map { _ in budget.limit(message) == message }
        #expect(kept == (0..<1_000).map { $0 < 64 })
    }
}
