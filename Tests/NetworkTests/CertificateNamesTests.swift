import Testing

@testable import Network

@Suite struct CertificateNamesTests {
    private func value(_ tag: UInt8, _ parts: [UInt8]...) -> [UInt8] {
        let content = Array(parts.joined())
        return [tag, 0x82, UInt8(content.count >> 8), UInt8(content.count & 0xff)] + content
    }

    /// A certificate whose other fields are empty.
    private func certificate(subject: [UInt8], alternatives: [UInt8] = []) -> [UInt8] {
        let entry = value(0x30, [6, 3, 0x55, 0x1d, 0x11], value(4, value(0x30, alternatives)))
        let empty = value(0x30)
        let extensions = value(0xa3, value(0x30, entry))
        return value(
            0x30,
            value(0x30, value(0xa0), [2, 1, 1], empty, empty, empty, subject, empty, extensions))
    }

    private func names(commonName: String = "other", dns: [String] = [], ip: [[UInt8]] = [])
        -> CertificateNames
    {
        let name = value(0x30, [6, 3, 0x55, 4, 3], value(12, Array(commonName.utf8)))
        let alternatives =
            dns.flatMap { value(0x82, Array($0.utf8)) } + ip.flatMap { value(0x87, $0) }
        return CertificateNames(
            certificate: certificate(
                subject: value(0x30, value(0x31, name)), alternatives: alternatives))
    }

    /// Subjects in DER, and what `new X500Principal(bytes).getName()` returns in Java 25.
    private static let subjects: [(String, String)] = [
        ("301b310b3009060355040513023432310c300a06035504030c03617070", "CN=app,2.5.4.5=#13023432"),
        (
            "30343114301206092a864886f70d01090116056140622e63310c300a06035504110c03313233310e300c06035504090c055761792031",
            "STREET=Way 1,2.5.4.17=#0c03313233,1.2.840.113549.1.9.1=#16056140622e63"
        ),
        (
            "3031310b3009060355040613024445310a300806035504080c0173310a300806035504070c016c310a3008060355040a0c016f",
            "O=o,L=l,ST=s,C=DE"
        ),
        (
            "303431133011060a0992268993f22c6401191603636f6d310a3008060355040b0c01753111300f060a0992268993f22c6401010c0169",
            "UID=i,OU=u,DC=com"
        ),
        (
            "3020311e300806035504030c01613008060355040a0c01623008060355040c0c0163",
            "CN=a+O=b+2.5.4.12=#0c0163"
        ),
        (
            "301e311c301a06035504030c1323612c623d632b643c653e663b6722685c6923",
            "CN=\\#a\\,b\\=c\\+d\\<e\\>f\\;g\\\"h\\\\i\\#"
        ),
        ("30133111300f06035504030c082020612062200d20", "CN=\\ \\ a b\\ \\\u{d}\\ "),
        ("3010310e300c06035504030c056100620a63", "CN=a\\00b\u{a}c"),
        (
            "30173115301306035504030c0ce284aac3a92ccc81f09f9880",
            "CN=\u{212a}\u{e9}\\,\u{301}\u{1f600}"
        ),
        (
            "301e310d300b060355040314044af67267310d300b060355040a1e04004a00f6",
            "O=J\u{f6},CN=J\u{f6}rg"
        ),
        (
            "301c310d300b06035504031c0400000061310b3009060355040a12023132",
            "O=#12023132,CN=#1c0400000061"
        ),
        (
            "3033311b301906146983f09da7ebcfdee0c7a1a7b2c0948cc8f9d7760c01783109300706038837010c003109300706035504030c00",
            "CN=,2.999.1=#0c00,2.25.329800735698586629295641978511506172918=#0c0178"
        ),
    ]

    @Test(arguments: subjects) func aSubjectIsWrittenAsJavaDoes(_ hex: String, _ expected: String) {
        let digits = hex.compactMap(\.hexDigitValue)
        let bytes = stride(from: 0, to: digits.count, by: 2).map {
            UInt8(digits[$0] << 4 | digits[$0 + 1])
        }
        let whole = certificate(subject: bytes)
        #expect(Array(CertificateNames(certificate: whole).subject.utf8) == Array(expected.utf8))
        for count in whole.indices {
            #expect(CertificateNames(certificate: Array(whole[..<count])).subject == "")
        }
    }

    @Test func aNameNeedsADNSEntryAndAnAddressAnIPEntry() {
        let loopback = [UInt8](repeating: 0, count: 15) + [1]
        let addresses = names(ip: [[127, 0, 0, 1], loopback])
        #expect(addresses.matches(host: "127.0.0.1") && addresses.matches(host: "0::1"))
        #expect(!addresses.matches(host: "localhost") && !addresses.matches(host: "127.0.0.2"))
        let hosts = names(dns: ["127.0.0.1", "*.0.0.1", "Kafka_1.example.com"])
        #expect(hosts.matches(host: "kafka_1.EXAMPLE.com.") && !hosts.matches(host: "127.0.0.1"))
        #expect(!hosts.matches(host: "\u{212a}afka_1.example.com") && !hosts.matches(host: ""))
        #expect(!names(dns: ["a.com\0.evil.com"]).matches(host: "a.com"))
    }

    @Test func aWildcardStandsForOneWholeLabel() {
        let wild = names(dns: ["*.nodes.svc", "*.com", "b*.example.org", "*"])
        #expect(wild.matches(host: "broker-1.nodes.svc"))
        for host in ["nodes.svc", ".nodes.svc", "a.b.nodes.svc", "a.com", "b1.example.org", "a"] {
            #expect(!wild.matches(host: host))
        }
    }

    @Test func theCommonNameCountsOnlyForNamesAndWithoutAlternatives() {
        #expect(names(commonName: "b1").matches(host: "b1"))
        #expect(!names(commonName: "b1", dns: ["b2"]).matches(host: "b1"))
        #expect(!names(commonName: "b1", ip: [[10, 0, 0, 1]]).matches(host: "b1"))
        #expect(!names(commonName: "10.0.0.1").matches(host: "10.0.0.1"))
    }
}
