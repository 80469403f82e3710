import Glibc

/// The names in an X.509 certificate: its subject, and its subject alternative names (RFC 5280).
struct CertificateNames {
    private struct Attribute {
        /// The object identifier, in dotted form.
        var type: String
        var value: DERValue
    }

    private static let commonName = "2.5.4.3"
    /// The attribute types that RFC 2253 has keywords for.
    private static let keywords = [
        commonName: "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
        "2.5.4.10": "O", "2.5.4.11": "OU", "0.9.2342.19200300.100.1.1": "UID",
        "0.9.2342.19200300.100.1.25": "DC",
    ]

    /// The relative distinguished names, the most general one first.
    private var names: [[Attribute]] = []
    private var hostNames: [[UInt8]] = []
    private var addresses: [[UInt8]] = []

    /// Parses a DER certificate; a malformed name is omitted and matches nothing.
    init(certificate: [UInt8]) {
        // After the optional version: serial number, algorithm, issuer, validity, subject, key.
        let all = DERValue.values(in: certificate[...]).first?.children.first?.children ?? []
        let fields = Array(all.drop { $0.tag == 0xa0 })
        guard fields.count >= 6 else { return }
        names = fields[4].children.map { name in
            name.children.map(\.children).filter { $0.count == 2 }.map {
                Attribute(type: $0[0].objectIdentifier, value: $0[1])
            }
        }
        let extensions = fields[6...].first { $0.tag == 0xa3 }?.children.first?.children ?? []
        let alternatives = extensions.map(\.children).first {
            $0.first?.objectIdentifier == "2.5.29.17"
        }
        for name in alternatives?.last?.children.first?.children ?? [] {
            if name.tag == 0x82 { hostNames.append(Array(name.content)) }
            if name.tag == 0x87 { addresses.append(Array(name.content)) }
        }
    }

    // MARK: The subject

    /// The subject as Java's `X500Principal.getName()` writes it, which is the principal's name in Kafka (RFC 2253).
    var subject: String {
        names.reversed().map { $0.map(Self.text).joined(separator: "+") }.joined(separator: ",")
    }

    private static func text(of attribute: Attribute) -> String {
        let keyword = keywords[attribute.type]
        if let keyword, let text = attribute.value.text { return keyword + "=" + escaped(text) }
        let digits = attribute.value.encoded.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
        return (keyword ?? attribute.type) + "=#" + digits.joined()
    }

    /// Beyond what RFC 2253 requires, Java escapes every `=` and `#`, and all spaces and carriage returns at both ends.
    private static func escaped(_ text: String) -> String {
        let scalars = Array(text.unicodeScalars)
        func isBlank(_ scalar: Unicode.Scalar) -> Bool { scalar == " " || scalar == "\r" }
        let first = scalars.prefix(while: isBlank).count
        let end = scalars.count - scalars.reversed().prefix(while: isBlank).count
        return scalars.enumerated().map { index, scalar in
            if scalar == "\0" { return #"\00"# }
            let isSpecial =
                index < first || index >= end || #",=+<>#;"\"#.unicodeScalars.contains(scalar)
            return (isSpecial ? "\\" : "") + String(scalar)
        }.joined()
    }

    // MARK: Host names

    /// Whether the certificate is for the host that a client has asked for, whatever address that resolves to (RFC 9525).
    ///
    /// An IP address needs an IP entry, and a name needs a DNS entry. As in curl, the most specific common name stands in
    /// for a DNS entry only in a certificate without entries of either kind.
    func matches(host: String) -> Bool {
        for (family, count) in [(AF_INET, 4), (AF_INET6, 16)] {
            var address = [UInt8](repeating: 0, count: count)
            // The zone of an IPv6 address is not part of a certificate.
            let text = family == AF_INET ? host : String(host.prefix { $0 != "%" })
            if inet_pton(family, text, &address) == 1 { return addresses.contains(address) }
        }
        var patterns = hostNames
        if hostNames.isEmpty, addresses.isEmpty,
            let name = names.joined().reversed().first(where: { $0.type == Self.commonName })?.value
                .text
        {
            patterns = [Array(name.utf8)]
        }
        let wanted = Self.labels(of: Array(host.utf8))
        return !wanted.contains([])
            && patterns.map(Self.labels).contains { pattern in
                // A wildcard is the whole first label, stands for one label, and does not cover a top-level domain.
                pattern == wanted
                    || pattern.count > 2 && pattern[0] == [UInt8(ascii: "*")]
                        && pattern.dropFirst() == wanted.dropFirst()
            }
    }

    /// The labels of a DNS name, with ASCII letters in lower case and without the root.
    private static func labels(of name: [UInt8]) -> [[UInt8]] {
        let dot = UInt8(ascii: ".")
        return name.dropLast(name.last == dot ? 1 : 0)
            .split(separator: dot, omittingEmptySubsequences: false)
            .map {
                $0.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) ? $0 | 0x20 : $0 }
            }
    }
}

/// One value in DER (X.690).
private struct DERValue {
    var tag: UInt8
    /// The whole encoding, including tag and length.
    var encoded: ArraySlice<UInt8>
    var content: ArraySlice<UInt8>

    /// Parses consecutive values, stopping at the first malformed one.
    static func values(in bytes: ArraySlice<UInt8>) -> [DERValue] {
        var (values, rest) = ([DERValue](), bytes)
        while let tag = rest.first, let first = rest.dropFirst().first, first <= 0x83 {
            let lengthBytes = rest.dropFirst(2).prefix(first < 0x80 ? 0 : Int(first & 3))
            let length = first < 0x80 ? Int(first) : lengthBytes.reduce(0) { $0 << 8 | Int($1) }
            let count = 2 + lengthBytes.count + length
            guard count <= rest.count else { break }
            let encoded = rest.prefix(count)
            values.append(DERValue(tag: tag, encoded: encoded, content: encoded.suffix(length)))
            rest = rest.dropFirst(count)
        }
        return values
    }

    var children: [DERValue] { Self.values(in: content) }

    /// The content as an object identifier in dotted form.
    var objectIdentifier: String {
        // Identifiers that are made of UUIDs have arcs of 128 bits.
        var (arcs, arc) = ([UInt128](), 0 as UInt128)
        for byte in content {
            arc = arc << 7 | UInt128(byte & 0x7f)
            guard byte < 0x80 else { continue }
            // The first number holds two arcs.
            let top = min(arc / 40, 2)
            arcs += arcs.isEmpty ? [top, arc - top * 40] : [arc]
            arc = 0
        }
        return arcs.map { String($0) }.joined(separator: ".")
    }

    /// The content of the string types that Java shows as text; `nil` for others, and for invalid Unicode.
    var text: String? {
        switch tag {
        case 12: return String(validating: content, as: UTF8.self)
        // PrintableString, TeletexString, IA5String and GeneralString are read as Latin-1.
        case 19, 20, 22, 27: return String(decoding: content.map(UInt16.init), as: UTF16.self)
        case 30 where content.count % 2 == 0:
            let units = stride(from: content.startIndex, to: content.endIndex, by: 2).map {
                UInt16(content[$0]) << 8 | UInt16(content[$0 + 1])
            }
            return String(validating: units, as: UTF16.self)
        default: return nil
        }
    }
}
