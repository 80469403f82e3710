package import Essentials

/// Maps a certificate's subject to a user name by `ssl.principal.mapping.rules` (KIP-371).
package struct PrincipalMapping: Sendable {
    private struct Rule {
        var pattern: String
        var replacement: String
        /// `L` for lower case, `U` for upper case, or empty.
        var letterCase = ""
    }

    private var rules: [Rule] = []

    /// Parses rules such as `RULE:^CN=(.*?),OU=people$/$1/L,DEFAULT`.
    ///
    /// - Throws: `INVALID_CONFIG`, quoting the text that cannot be parsed.
    package init(_ text: String) throws(Failure) {
        let form = #/\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)/#
        var rest = text[...]
        while !rest.isEmpty {
            guard let match = rest.prefixMatch(of: form), (try? Regex(String(match.1 ?? ""))) != nil
            else {
                throw Failure(
                    .invalidConfig,
                    "ssl.principal.mapping.rules is invalid at '\(rest)'; write DEFAULT, or "
                        + "RULE:pattern/replacement/ with an optional L or U")
            }
            rules.append(
                Rule(
                    pattern: String(match.1 ?? "(?s).*"), replacement: String(match.2 ?? "$0"),
                    letterCase: String(match.3 ?? "")))
            rest = rest[match.range.upperBound...]
        }
    }

    /// The user by the first rule that matches the whole subject; `nil` if none does.
    package func user(of subject: String) -> Principal? {
        guard subject.isCheapToCompare else { return nil }
        for rule in rules {
            // As in Java, `(?i)k` must not match the Kelvin sign (X9).
            if rule.pattern.contains(#/\(\?[a-z]*i/#), subject.unicodeScalars.contains("\u{212a}") {
                continue
            }
            // Java's semantics: by default a Swift pattern also matches canonically equivalent text.
            let pattern = try? Regex(rule.pattern).matchingSemantics(.unicodeScalar)
                .asciiOnlyCharacterClasses()
            guard let match = try? pattern?.wholeMatch(in: subject) else { continue }
            var name = rule.replacement.replacing(#/\$([0-9])|\\(.)/#) { part -> Substring in
                guard let group = part.1.flatMap({ Int($0) }) else { return part.2 ?? "" }
                return group < match.output.count ? match.output[group].substring ?? "" : ""
            }
            if rule.letterCase == "L" { name = Self.changingCase(of: name, by: \.lowercaseMapping) }
            if rule.letterCase == "U" { name = Self.changingCase(of: name, by: \.uppercaseMapping) }
            let user = Principal(name: name)
            return user.isValidUserName ? user : nil
        }
        return nil
    }

    /// Changes the case of a name, except for letters whose mapping could turn it into another user's name.
    ///
    /// Those are the Ohm, Kelvin and Angstrom signs, and letters such as `ſ` and `ı` whose other case is ASCII (X9).
    private static func changingCase(
        of name: String, by mapping: (Unicode.Scalar.Properties) -> String
    ) -> String {
        name.unicodeScalars.map { scalar in
            let mapped = mapping(scalar.properties)
            let isKept =
                (0x2126...0x212b).contains(scalar.value)
                || !scalar.isASCII && mapped.unicodeScalars.allSatisfy(\.isASCII)
            return isKept ? String(scalar) : mapped
        }.joined()
    }
}
