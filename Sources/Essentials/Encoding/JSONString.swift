/// Returns `text` as a quoted JSON string that is safe to print to a terminal.
package func jsonString(_ text: String) -> String {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(text.utf8.count + 2)
    writeJSONString(text.utf8) { byte in
        // A terminal may interpret DEL as a command.
        if byte == 0x7f { bytes += Array("\\u007F".utf8) } else { bytes.append(byte) }
    }
    return String(decoding: bytes, as: UTF8.self)
}

/// Calls `write` with each byte of the quoted JSON string for the UTF-8 `characters`.
///
/// Control characters are escaped, so the string stays on one line and cannot control a terminal. Record keys are built
/// with this function, and partitioning and compaction compare keys by their bytes, so the output must be the same in
/// every release.
@inlinable
package func writeJSONString(_ characters: some Sequence<UInt8>, _ write: (UInt8) -> Void) {
    write(UInt8(ascii: "\""))
    for byte in characters {
        let letter: UInt8? =
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"): byte
            case UInt8(ascii: "\n"): UInt8(ascii: "n")
            default: nil
            }
        if let letter {
            write(UInt8(ascii: "\\"))
            write(letter)
        } else if byte < 0x20 {
            for character in "\\u00".utf8 { write(character) }
            write(UInt8(ascii: "0") + byte >> 4)
            let low = byte & 0xf
            write(low < 10 ? UInt8(ascii: "0") + low : UInt8(ascii: "A") + low - 10)
        } else {
            write(byte)
        }
    }
    write(UInt8(ascii: "\""))
}
