package import Essentials

/// A text table whose columns are sized to their contents.
package struct Table {
    private let headings: [String]
    private var rows: [[String]] = []

    package init(_ headings: String...) {
        self.headings = headings
    }

    package mutating func add(_ cells: String...) {
        rows.append(cells)
    }

    package mutating func add(row: [String]) { rows.append(row) }

    /// The table's lines, or a sentence such as "There are no topics." if it has no rows.
    package func lines(orNo things: String) -> [String] {
        rows.isEmpty ? ["There are no \(things)."] : lines
    }

    /// The table's lines, with numeric columns right-aligned.
    package var lines: [String] {
        let columns = headings.indices.map { index in
            rows.map { index < $0.count ? $0[index] : "" }
        }
        let widths = zip(headings, columns).map { heading, cells in
            cells.reduce(heading.count) { max($0, $1.count) }
        }
        let areNumbers = columns.map { cells in
            !cells.isEmpty && cells.allSatisfy { Int64($0) != nil || $0 == "-" }
        }
        return ([headings] + rows).map { row in
            var line = ""
            for (index, cell) in row.enumerated() where index < widths.count {
                let padding = String(repeating: " ", count: max(0, widths[index] - cell.count))
                line += areNumbers[index] ? padding + cell : cell + padding
                line += "  "
            }
            while line.last == " " { line.removeLast() }
            return line
        }
    }
}

/// Prints a command's result as text or JSON.
package func printResult(_ format: OutputFormat, json: JSONValue, text: @autoclosure () -> [String])
{
    switch format {
    case .text: print(text().joined(separator: "\n"))
    case .json: print(json.text(isIndented: true))
    }
}
