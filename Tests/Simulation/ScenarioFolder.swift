import Foundation

/// Scenario files: a command, `----`, then its expected output, up to an empty line.
///
/// `REWRITE=1 swift test` records the current output; review the diff before committing it.
package struct ScenarioFolder: Sendable {
    private let path: String

    /// - Parameter file: a source file beside the folder `Scenarios`.
    package init(beside file: String) {
        path = URL(filePath: file).deletingLastPathComponent().appending(path: "Scenarios").path
    }

    /// The files, by name.
    package var names: [String] {
        let files = try? FileManager.default.contentsOfDirectory(atPath: path)
        return (files ?? []).filter { $0.hasSuffix(".txt") }.sorted()
    }

    /// Replays the commands of a file.
    ///
    /// - Parameter run: runs a command and returns its output.
    /// - Returns: the number of the first line that differs; `nil` if none does.
    package func difference(in name: String, run: (String) -> String) throws -> Int? {
        let file = URL(filePath: path).appending(path: name)
        let expected = try String(contentsOf: file, encoding: .utf8)
        let actual = Self.replay(expected, run)
        if ProcessInfo.processInfo.environment["REWRITE"] != nil {
            try Data(actual.utf8).write(to: file)
            return nil
        }
        guard actual != expected else { return nil }
        let lines = actual.split(separator: "\n", omittingEmptySubsequences: false)
        let wanted = expected.split(separator: "\n", omittingEmptySubsequences: false)
        let difference = zip(lines, wanted).enumerated().first { $0.element.0 != $0.element.1 }
        return (difference?.offset ?? min(lines.count, wanted.count)) + 1
    }

    /// Returns the text with each command's output regenerated.
    private static func replay(_ text: String, _ run: (String) -> String) -> String {
        var result: [String] = []
        var isOutput = false
        var command: String?
        for line in text.split(separator: "\n", omittingEmptySubsequences: false) {
            if line.isEmpty {
                if let pending = command { result += ["----", run(pending)] }
                (command, isOutput) = (nil, false)
                result.append("")
            } else if line == "----" {
                isOutput = true
            } else if line.hasPrefix("#") {
                result.append(String(line))
            } else if !isOutput {
                if let pending = command { result += ["----", run(pending), ""] }
                command = String(line)
                result.append(String(line))
            }
        }
        if let pending = command { result += ["----", run(pending), ""] }
        return result.joined(separator: "\n")
    }
}
