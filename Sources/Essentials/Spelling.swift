/// Suggests the known name that `name` is most likely a typo of, or else one that starts with it.
///
/// - Returns: `nil` if no known name is close.
package func nearest(to name: String, among known: some Sequence<String>) -> String? {
    guard name.utf8.count <= maxNameBytes else { return nil }
    let limit = 1 + name.utf8.count / 5
    // Words whose lengths differ by more than the limit need more edits than that.
    let close = known.filter { abs($0.utf8.count - name.utf8.count) <= limit }.map {
        (edits: editDistance(name, $0), name: $0)
    }
    .filter { $0.edits <= limit && $0.edits < name.utf8.count }
    .min { ($0.edits, $0.name) < ($1.edits, $1.name) }
    if let close { return close.name }
    guard name.utf8.count > 2 else { return nil }
    let start = name.lowercased()
    return known.filter { $0.lowercased().hasPrefix(start) }
        .min { ($0.utf8.count, $0) < ($1.utf8.count, $1) }
}

/// A longer name cannot be a typo of a known one, and would be expensive to compare.
private let maxNameBytes = 300

/// Counts the insertions, deletions, substitutions and transpositions between two words, ignoring case.
func editDistance(_ left: String, _ right: String) -> Int {
    let left = Array(left.lowercased().utf8)
    let right = Array(right.lowercased().utf8)
    var beforeLast: [Int] = []
    var last = Array(0...right.count)
    for row in left.indices {
        var current = [row + 1]
        for column in right.indices {
            let replaced = last[column] + (left[row] == right[column] ? 0 : 1)
            var best = min(replaced, last[column + 1] + 1, current[column] + 1)
            if row > 0, column > 0, left[row] == right[column - 1], left[row - 1] == right[column] {
                best = min(best, beforeLast[column - 1] + 1)
            }
            current.append(best)
        }
        (beforeLast, last) = (last, current)
    }
    return last[right.count]
}
