import CCrypto
import Essentials
import FoundationEssentials
import NIOCore
import Network

/// The certificates and the first private key of a Java key store or trust store: JKS, PKCS #12 or PEM.
///
/// The format is recognized by the content, because Java also reads a PKCS #12 file as the type JKS.
struct KeyStore {
    private enum Key {
        case plain(pem: String)
        /// A PKCS #8 EncryptedPrivateKeyInfo.
        case encrypted([UInt8])
        /// The same structure, with the cipher of JKS.
        case jks([UInt8])
    }

    private static let sha1Bytes = 20

    private let name: String
    /// The DER certificates, without the trusted entries of a JKS file.
    private var chain: [[UInt8]] = []
    private var trusted: [[UInt8]] = []
    private var key: Key?

    /// Reads PEM text, whose line breaks may have become spaces in a properties file.
    init(pem: String, name: String) {
        self.name = name
        let parts = pem.split(separator: "-----")
        for (heading, body) in zip(parts, parts.dropFirst()) where heading.hasPrefix("BEGIN ") {
            guard let data = Data(base64Encoded: String(body.filter { !$0.isWhitespace })) else {
                continue
            }
            switch String(heading.dropFirst(6)) {
            case "CERTIFICATE": chain.append(Array(data))
            case "ENCRYPTED PRIVATE KEY": key = key ?? .encrypted(Array(data))
            case let label where label.hasSuffix("PRIVATE KEY"):
                key = key ?? .plain(pem: Self.pem(label, Array(data)))
            default: break
            }
        }
    }

    /// - Throws: `INVALID_CONFIG` if the file is unreadable or corrupt, or the password is wrong.
    init(path: String, password: String?) throws(Failure) {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw Failure(.invalidConfig, "can't read \(path); check its name and its permissions")
        }
        let bytes = Array(data)
        let text = String(validating: bytes, as: UTF8.self)
        self.init(pem: text ?? "", name: path)
        guard text == nil else { return }
        let isJKS = bytes.starts(with: [0xfe, 0xed, 0xfe, 0xed])
        guard
            isJKS ? readJKS(bytes, password: password) : readPKCS12(bytes, password: password ?? "")
        else {
            throw Failure(
                .invalidConfig,
                "can't open \(path); check its password, and that it is a JKS, PKCS #12 or PEM file"
            )
        }
    }

    var trustRoots: TLSContext.Source { source(of: trusted + chain) }
    var certificateChain: TLSContext.Source { source(of: chain) }

    /// - Throws: `INVALID_CONFIG` if there is no key, or the password is wrong.
    func privateKey(password: String) throws(Failure) -> TLSContext.Source {
        let decrypted: [UInt8]?
        switch key {
        case nil:
            throw Failure(
                .invalidConfig, "\(name) holds no private key; use the client's key store")
        case .plain(let pem): return .text(pem, name: name)
        case .encrypted(let bytes): decrypted = Self.decryptPKCS8(bytes, password: password)
        case .jks(let bytes): decrypted = Self.decryptJKS(bytes, password: password)
        }
        guard let decrypted else {
            throw Failure(
                .invalidConfig, "can't decrypt the key in \(name); check ssl.key.password")
        }
        return .text(Self.pem("PRIVATE KEY", decrypted), name: name)
    }

    private func source(of certificates: [[UInt8]]) -> TLSContext.Source {
        .text(certificates.map { Self.pem("CERTIFICATE", $0) }.joined(), name: name)
    }

    private static func pem(_ label: String, _ der: [UInt8]) -> String {
        let body = Data(der).base64EncodedString(options: [
            .lineLength64Characters, .endLineWithLineFeed,
        ])
        return "-----BEGIN \(label)-----\n\(body)\n-----END \(label)-----\n"
    }

    // MARK: JKS

    /// Reads version 2 of the format; as in Java, the checksum is verified only if there is a password.
    private mutating func readJKS(_ bytes: [UInt8], password: String?) -> Bool {
        let content = Array(bytes.dropLast(Self.sha1Bytes))
        if let password {
            let checksum = Self.sha1(password, Array("Mighty Aphrodite".utf8) + content)
            guard checksum.elementsEqual(bytes.suffix(Self.sha1Bytes)) else { return false }
        }
        var buffer = ByteBuffer(bytes: content.dropFirst(4))
        func number() -> UInt32? { buffer.readInteger() }
        func skipText() -> Bool { buffer.readLengthPrefixedSlice(as: UInt16.self) != nil }
        func block() -> [UInt8]? { number().flatMap { buffer.readBytes(length: Int($0)) } }
        guard number() == 2, let count = number() else { return false }
        for _ in 0..<count {
            // An entry starts with its kind, alias and creation time; a certificate with the name of its type.
            guard let kind = number(), skipText(), buffer.readSlice(length: 8) != nil else {
                return false
            }
            if kind == 2 {
                guard skipText(), let certificate = block() else { return false }
                trusted.append(certificate)
                continue
            }
            guard kind == 1, let protected = block(), let length = number() else { return false }
            for _ in 0..<length {
                guard skipText(), let certificate = block() else { return false }
                if key == nil { chain.append(certificate) }
            }
            key = key ?? .jks(protected)
        }
        return true
    }

    /// Decrypts a salt, the key XORed with a chain of SHA-1 hashes, and a checksum.
    private static func decryptJKS(_ bytes: [UInt8], password: String) -> [UInt8]? {
        guard let info = decode(bytes, { d2i_X509_SIG(nil, $0, $1) }) else { return nil }
        defer { X509_SIG_free(info) }
        var octets: UnsafePointer<ASN1_OCTET_STRING>?
        X509_SIG_get0(info, nil, &octets)
        let data = Array(
            UnsafeBufferPointer(
                start: ASN1_STRING_get0_data(octets), count: Int(ASN1_STRING_length(octets))))
        var mask = Array(data.prefix(sha1Bytes))
        var key = Array(data.dropFirst(sha1Bytes).dropLast(sha1Bytes))
        for index in key.indices {
            if index % sha1Bytes == 0 { mask = sha1(password, mask) }
            key[index] ^= mask[index % sha1Bytes]
        }
        return sha1(password, key).elementsEqual(data.suffix(sha1Bytes)) ? key : nil
    }

    /// Hashes the password in big-endian UTF-16, followed by `bytes`.
    private static func sha1(_ password: String, _ bytes: [UInt8]) -> [UInt8] {
        var input: [UInt8] = password.utf16.flatMap {
            [UInt8($0 >> 8), UInt8(truncatingIfNeeded: $0)]
        }
        input += bytes
        var hash = [UInt8](repeating: 0, count: sha1Bytes)
        EVP_Digest(input, input.count, &hash, nil, EVP_sha1(), nil)
        return hash
    }

    // MARK: PKCS #12 and PKCS #8

    private mutating func readPKCS12(_ bytes: [UInt8], password: String) -> Bool {
        defer { ERR_clear_error() }
        guard let store = Self.decode(bytes, { d2i_PKCS12(nil, $0, $1) }) else { return false }
        defer { PKCS12_free(store) }
        var privateKey: OpaquePointer?
        var leaf: OpaquePointer?
        var others: OpaquePointer?
        if PKCS12_parse(store, password, &privateKey, &leaf, &others) != 1 {
            // Older Java releases encrypt certificates with RC2, which only this provider has.
            guard let legacy = OSSL_PROVIDER_try_load(nil, "legacy", 1) else { return false }
            defer { OSSL_PROVIDER_unload(legacy) }
            guard PKCS12_parse(store, password, &privateKey, &leaf, &others) == 1 else {
                return false
            }
        }
        while let certificate = leaf.take() ?? OpaquePointer(OPENSSL_sk_shift(others)) {
            chain.append(Self.encode { i2d_X509(certificate, $0) })
            X509_free(certificate)
        }
        OPENSSL_sk_free(others)
        defer { EVP_PKEY_free(privateKey) }
        if let privateKey, let info = EVP_PKEY2PKCS8(privateKey) {
            key = .plain(
                pem: Self.pem("PRIVATE KEY", Self.encode { i2d_PKCS8_PRIV_KEY_INFO(info, $0) }))
            PKCS8_PRIV_KEY_INFO_free(info)
        }
        return true
    }

    private static func decryptPKCS8(_ bytes: [UInt8], password: String) -> [UInt8]? {
        defer { ERR_clear_error() }
        guard let encrypted = decode(bytes, { d2i_X509_SIG(nil, $0, $1) }) else { return nil }
        defer { X509_SIG_free(encrypted) }
        guard let info = PKCS8_decrypt(encrypted, password, Int32(clamping: password.utf8.count))
        else { return nil }
        defer { PKCS8_PRIV_KEY_INFO_free(info) }
        return encode { i2d_PKCS8_PRIV_KEY_INFO(info, $0) }
    }

    /// Calls one of OpenSSL's DER decoders, whose result the caller must free.
    private static func decode(
        _ bytes: [UInt8],
        _ decoder: (UnsafeMutablePointer<UnsafePointer<UInt8>?>, Int) -> OpaquePointer?
    ) -> OpaquePointer? {
        bytes.withUnsafeBufferPointer { buffer in
            var position = buffer.baseAddress
            return decoder(&position, buffer.count)
        }
    }

    /// Calls one of OpenSSL's DER encoders, first for the length and then for the bytes.
    private static func encode(
        _ encoder: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>?) -> Int32
    ) -> [UInt8] {
        let count = Int(encoder(nil))
        guard count > 0 else { return [] }
        return [UInt8](unsafeUninitializedCapacity: count) { buffer, length in
            var position = buffer.baseAddress
            length = max(0, Int(encoder(&position)))
        }
    }
}
