/// Collapses the security options in the usage line, and moves their section after the command's own options.
///
/// By default, ArgumentParser spells them all out and lists them first.
package func condensedHelp(_ text: String) -> String {
    var text = text
    if let first = text.firstRange(of: "[--profile <file>]"),
        let last = text[first.upperBound...].firstRange(of: "[--tls]")
    {
        text.replaceSubrange(first.lowerBound..<last.upperBound, with: "[<security options>]")
    }
    var sections = text.split(separator: "\n\n", omittingEmptySubsequences: false)
    if let security = sections.firstIndex(where: { $0.hasPrefix("SECURITY:") }),
        let options = sections.firstIndex(where: { $0.hasPrefix("OPTIONS:") }), security < options
    {
        let moved = sections.remove(at: security)
        // The last section ends with a newline, which must stay at the end.
        let endsText = sections[options - 1].hasSuffix("\n")
        if endsText { sections[options - 1].removeLast() }
        sections.insert(endsText ? moved + "\n" : moved, at: options)
    }
    return sections.joined(separator: "\n\n")
}
