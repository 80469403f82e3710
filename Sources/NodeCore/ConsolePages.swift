import Console
import NIOCore
package import RPC
import Records

/// Serves the console's static files, which hold no data and so need no authentication.
package enum ConsolePages {
    static let pathPrefix = "/console/"

    private static let redirectPaths = ["/", "/console"]
    private static let contentTypes: [Substring: String] = [
        "html": "text/html; charset=utf-8", "css": "text/css; charset=utf-8",
        "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml",
    ]
    /// Records are untrusted input: even one that reached a page as markup could not run or load anything.
    private static let headers: [(name: String, value: String)] = [
        (
            "content-security-policy",
            "default-src 'self'; base-uri 'none'; form-action 'none'; object-src 'none'; "
                + "frame-ancestors 'none'"
        ),
        ("x-content-type-options", "nosniff"), ("referrer-policy", "same-origin"),
    ]

    /// Whether the path belongs to the console or redirects to it.
    static func contains(_ path: String) -> Bool {
        redirectPaths.contains(path) || path.hasPrefix(pathPrefix)
    }

    package static func register(in router: inout Router) {
        for path in redirectPaths {
            router.page(path) { call in
                // A relative location also works behind a proxy that adds a path prefix.
                call.respond(
                    page: ByteBuffer(), contentType: "text/plain", httpStatus: 302,
                    headers: [("location", String(pathPrefix.dropFirst()))])
            }
        }
        var number = 0
        while let file = millrace_console_file_at(number)?.pointee {
            number += 1
            let name = String(cString: file.name)
            let bytes = UnsafeRawBufferPointer(start: file.bytes, count: file.count)
            let page = ByteBuffer(bytes: bytes)
            let tag = "\"\(String(CRC32C.checksum(bytes), radix: 16))-\(bytes.count)\""
            let type =
                name.split(separator: ".").last.flatMap { contentTypes[$0] }
                ?? "application/octet-stream"
            for path in name == "index.html"
                ? [pathPrefix, pathPrefix + name] : [pathPrefix + name]
            {
                router.page(path) {
                    $0.respond(page: page, contentType: type, tag: tag, headers: headers)
                }
            }
        }
    }
}
