/// Something that a node reports to its operator.
///
/// Programs decide by the other fields, never by `text`.
package struct HealthFinding: Hashable, Sendable {
    /// A sentence that names the subject and the next step.
    package var text: String
    /// Whether the finding is only informational, because there is nothing left to fix.
    package var isNote: Bool
    /// The node that appears to be down for this reason although it is running.
    package var unavailableNode: NodeID?

    package init(_ text: String, isNote: Bool = false, unavailableNode: NodeID? = nil) {
        self.text = text
        self.isNote = isNote
        self.unavailableNode = unavailableNode
    }

    /// Classifies a finding from a node of release 0.9.0, which sends only the text.
    ///
    /// The patterns are that release's wording, and must not follow changes to the current one.
    package init(legacyText text: String) {
        let words = text.split(separator: " ", maxSplits: 2)
        let id = words.count == 3 ? Int32(words[1]) : nil
        let node = id.map { NodeID($0) }.flatMap { id in
            text.hasPrefix("broker \(id) is fenced ") || text.hasPrefix("controller \(id) runs ")
                ? id : nil
        }
        self.init(text, isNote: text.hasPrefix("note: "), unavailableNode: node)
    }

    /// The finding with the name of the node that reports it before its text.
    package func reported(by role: String, _ id: Int32) -> HealthFinding {
        HealthFinding("\(role) \(id): \(text)", isNote: isNote, unavailableNode: unavailableNode)
    }
}
