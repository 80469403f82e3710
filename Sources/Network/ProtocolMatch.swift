package import NIOCore

/// Whether a connection's first bytes match a protocol.
package enum ProtocolMatch: Sendable, Equatable {
    case yes
    case no
    /// More bytes are needed.
    case undecided
}

extension ProtocolMatch {
    /// Matches a protocol with a fixed preface.
    package init(_ start: ByteBufferView, beginsWith preface: [UInt8]) {
        guard preface.starts(with: start.prefix(preface.count)) else {
            self = .no
            return
        }
        self = start.count >= preface.count ? .yes : .undecided
    }

    /// Matches a TLS ClientHello: a handshake record of version 3.x (RFC 8446, 5.1).
    package static func clientHello(_ start: ByteBufferView) -> ProtocolMatch {
        guard start.first == 0x16 else { return .no }
        guard let version = start.dropFirst().first else { return .undecided }
        return version == 0x03 ? .yes : .no
    }

    /// Matches an HTTP/1 request line: an upper-case method, a space, then a path, `*` or a URL.
    package static func http1Request(_ start: ByteBufferView) -> ProtocolMatch {
        let longestMethod = 16
        for (index, byte) in start.prefix(longestMethod + 1).enumerated() {
            if byte == UInt8(ascii: " "), index >= 3 {
                guard let target = start.dropFirst(index + 1).first else { return .yes }
                return "/*h".utf8.contains(target) ? .yes : .no
            }
            let isLetter = (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte)
            guard isLetter || byte == UInt8(ascii: "-") else { return .no }
        }
        return start.count > longestMethod ? .no : .undecided
    }
}
