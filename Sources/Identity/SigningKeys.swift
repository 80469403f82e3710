package import Essentials
import SwiftProtobuf

/// The public keys with which an issuer signs tokens: a JSON Web Key Set (RFC 7517).
package struct SigningKeys: Equatable, Sendable {
    private struct Key: Equatable {
        var id: String
        /// The algorithms (RFC 7518) allowed with this key; a token cannot choose another.
        var algorithms: [String]
        /// A SubjectPublicKeyInfo in DER.
        var encoded: [UInt8]
    }

    private let keys: [Key]

    /// Reads the RSA keys of 2048 bits or more, and those on the curves P-256 and P-384.
    ///
    /// - Throws: `INVALID_CONFIG` if there is none.
    package init(json: [UInt8]) throws(Failure) {
        keys = (JSONObject(json)?["keys"].listValue.values ?? []).compactMap {
            Self.key(JSONObject(fields: $0.structValue.fields))
        }
        guard !keys.isEmpty else {
            throw Failure(
                .invalidConfig, "it is not a JSON Web Key Set with an RSA or EC signing key")
        }
    }

    private static func key(_ json: JSONObject) -> Key? {
        func bytes(_ name: String) -> [UInt8] { [UInt8](base64: json[name].stringValue) ?? [] }
        func key(_ algorithms: [String], _ type: [UInt8], _ content: [UInt8]) -> Key {
            let named = json["alg"].stringValue
            return Key(
                id: json["kid"].stringValue,
                algorithms: algorithms.filter { named.isEmpty || $0 == named },
                encoded: DER.sequence(DER.sequence(type) + DER.bits(content)))
        }
        guard ["", "sig"].contains(json["use"].stringValue) else { return nil }
        let point = [4] + bytes("x") + bytes("y")
        switch (json["kty"].stringValue, json["crv"].stringValue) {
        case ("RSA", _) where bytes("n").count >= 256:
            return key(["RS256", "RS384", "RS512"], DER.rsa, DER.integers(bytes("n"), bytes("e")))
        case ("EC", "P-256"): return key(["ES256"], DER.ellipticCurve + DER.p256, point)
        case ("EC", "P-384"): return key(["ES384"], DER.ellipticCurve + DER.p384, point)
        default: return nil
        }
    }

    /// - Parameter id: the key id; empty if the token has none.
    func verify(_ signature: [UInt8], of message: [UInt8], algorithm: String, id: String) -> Bool {
        let digest: Digest =
            algorithm.hasSuffix("256") ? .sha256 : algorithm.hasSuffix("384") ? .sha384 : .sha512
        let half = signature.count / 2
        let encoded =
            algorithm.hasPrefix("ES")
            ? DER.integers(Array(signature[..<half]), Array(signature[half...])) : signature
        return keys.contains { key in
            (id.isEmpty || key.id.hasSameBytes(as: id)) && key.algorithms.contains(algorithm)
                && digest.verifySignature(encoded, of: message, publicKey: key.encoded)
        }
    }
}

/// A JSON object of any shape; a field that is missing, or has another type, reads as empty.
struct JSONObject {
    let fields: [String: Google_Protobuf_Value]

    /// The field whose name has exactly these bytes.
    subscript(name: String) -> Google_Protobuf_Value {
        guard let index = fields.index(forKey: name), fields[index].key.hasSameBytes(as: name)
        else { return Google_Protobuf_Value() }
        return fields[index].value
    }
}

extension JSONObject {
    /// Fails also for an object with two fields of the same name, or of canonically equivalent names, which would be merged.
    init?(_ bytes: [UInt8]) {
        guard Self.unescaped(bytes).isCheapToCompare,
            let object = try? Google_Protobuf_Struct(jsonUTF8Bytes: bytes),
            object.fields.count == Self.fieldCount(of: bytes)
        else { return nil }
        fields = object.fields
    }

    /// Returns the text with its `\u` escapes decoded.
    private static func unescaped(_ bytes: [UInt8]) -> String {
        var rest = Array(String(decoding: bytes, as: UTF8.self).utf16)[...]
        var units: [UInt16] = []
        while let unit = rest.popFirst() {
            if unit == UInt8(ascii: "\\"), rest.popFirst() == UInt16(UInt8(ascii: "u")),
                let value = UInt16(String(decoding: rest.prefix(4), as: UTF16.self), radix: 16)
            {
                units.append(value)
                rest = rest.dropFirst(4)
            } else {
                units.append(unit)
            }
        }
        return String(decoding: units, as: UTF16.self)
    }

    /// Counts the colons of a valid JSON object that are outside strings and nested objects.
    private static func fieldCount(of bytes: [UInt8]) -> Int {
        var (count, depth, isInString, isEscaped) = (0, 0, false, false)
        for byte in bytes {
            switch Unicode.Scalar(byte) {
            case _ where isEscaped: isEscaped = false
            case "\\": isEscaped = true
            case "\"": isInString.toggle()
            case "{" where !isInString: depth += 1
            case "}" where !isInString: depth -= 1
            case ":" where !isInString && depth == 1: count += 1
            default: break
            }
        }
        return count
    }
}

/// Encodes keys and signatures for libcrypto (X.690, RFC 3279, RFC 5480).
private enum DER {
    static let rsa: [UInt8] = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1, 5, 0]
    static let ellipticCurve: [UInt8] = [6, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1]
    static let p256: [UInt8] = [6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7]
    static let p384: [UInt8] = [6, 5, 0x2b, 0x81, 4, 0, 0x22]

    static func sequence(_ content: [UInt8]) -> [UInt8] { value(tag: 0x30, content) }
    static func bits(_ content: [UInt8]) -> [UInt8] { value(tag: 3, [0] + content) }

    /// Encodes a sequence of unsigned big-endian integers.
    static func integers(_ numbers: [UInt8]...) -> [UInt8] {
        sequence(
            numbers.flatMap { number in
                let digits = Array(number.drop { $0 == 0 })
                return value(tag: 2, (digits.first ?? 0x80) >= 0x80 ? [0] + digits : digits)
            })
    }

    private static func value(tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        if content.count < 0x80 { return [tag, UInt8(content.count)] + content }
        let length = withUnsafeBytes(of: content.count.bigEndian) { Array($0.drop { $0 == 0 }) }
        return [tag, 0x80 | UInt8(length.count)] + length + content
    }
}
