import CCrypto
import Essentials
import FoundationEssentials

/// A hash function, with libcrypto's HMAC, PBKDF2 and signature verification.
package enum Digest: Sendable {
    case sha256, sha384, sha512

    private var algorithm: OpaquePointer? {
        switch self {
        case .sha256: EVP_sha256()
        case .sha384: EVP_sha384()
        case .sha512: EVP_sha512()
        }
    }

    package func hash(_ bytes: [UInt8]) -> [UInt8] {
        output { EVP_Digest(bytes, bytes.count, &$0, nil, algorithm, nil) == 1 }
    }

    /// Source: RFC 2104.
    func hmac(_ text: String, key: [UInt8]) -> [UInt8] {
        let bytes = Array(text.utf8)
        return output {
            HMAC(algorithm, key, Int32(key.count), bytes, bytes.count, &$0, nil) != nil
        }
    }

    /// Derives a key with PBKDF2 (RFC 8018), which deliberately takes a millisecond or more.
    func pbkdf2(_ password: String, salt: [UInt8], iterations: Int) -> [UInt8] {
        output {
            PKCS5_PBKDF2_HMAC(
                password, Int32(password.utf8.count), salt, Int32(salt.count),
                Int32(clamping: max(1, iterations)), algorithm, Int32($0.count), &$0) == 1
        }
    }

    /// Verifies a signature.
    ///
    /// - Parameter publicKey: a SubjectPublicKeyInfo in DER.
    func verifySignature(_ signature: [UInt8], of message: [UInt8], publicKey: [UInt8]) -> Bool {
        let key = publicKey.withUnsafeBufferPointer { bytes in
            var start = bytes.baseAddress
            return d2i_PUBKEY(nil, &start, bytes.count)
        }
        let context = EVP_MD_CTX_new()
        defer {
            EVP_MD_CTX_free(context)
            EVP_PKEY_free(key)
            ERR_clear_error()
        }
        return key != nil && context != nil
            && EVP_DigestVerifyInit(context, nil, algorithm, nil, key) == 1
            && EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }

    private func output(_ fill: (inout [UInt8]) -> Bool) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Int(EVP_MD_get_size(algorithm)))
        let isFilled = fill(&bytes)
        invariant(isFilled, "libcrypto does not provide \(self)")
        return bytes
    }
}

extension [UInt8] {
    /// Returns cryptographically secure random bytes.
    package static func random(count: Int) -> [UInt8] {
        (0..<count).map { _ in .random(in: 0...255) }
    }

    /// Compares in constant time.
    package func constantTimeEquals(_ other: [UInt8]) -> Bool {
        count == other.count && CRYPTO_memcmp(self, other, count) == 0
    }

    /// Decodes either base64 alphabet of RFC 4648, with or without padding.
    package init?(base64 text: some StringProtocol) {
        self.init(base64Digits: Array(text.utf8))
    }

    /// Decodes base64 that is given as UTF-8 bytes.
    package init?(base64Digits digits: consuming [UInt8]) {
        for index in digits.indices {
            if digits[index] == UInt8(ascii: "-") { digits[index] = UInt8(ascii: "+") }
            if digits[index] == UInt8(ascii: "_") { digits[index] = UInt8(ascii: "/") }
        }
        while digits.count % 4 != 0 { digits.append(UInt8(ascii: "=")) }
        guard let data = Data(base64Encoded: Data(digits)) else { return nil }
        self.init(data)
    }

    var base64: String { Data(self).base64EncodedString() }
}
