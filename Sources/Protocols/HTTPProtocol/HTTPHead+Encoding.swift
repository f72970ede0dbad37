// SPDX-License-Identifier: Apache-2.0

extension HTTPHead {
    /// The statuses that Tholos sends. The reason phrase is optional, so others go without one.
    private static let reasonPhrases: [Int: String] = [
        200: "OK", 302: "Found", 400: "Bad Request", 401: "Unauthorized", 403: "Forbidden", 404: "Not Found",
        405: "Method Not Allowed", 413: "Payload Too Large", 500: "Internal Server Error", 503: "Service Unavailable",
    ]

    /// The head as HTTP/1.1, including the empty line that ends it.
    ///
    /// - Throws: `HTTPError.unwritable` for text that could inject a header or a message, such as a value with a line break.
    package func encoded() throws(HTTPError) -> [UInt8] {
        var text: String
        switch startLine {
        case .request(let method, let target):
            guard Self.isToken(method) else { throw .unwritable(part: "the method \(method.debugDescription)") }
            guard !target.isEmpty, target.utf8.allSatisfy({ $0 > .space && !$0.isForbiddenInLine }) else {
                throw .unwritable(part: "the path \(target.debugDescription)")
            }
            text = "\(method) \(target) HTTP/1.1\r\n"
        case .response(let status):
            text = "HTTP/1.1 \(status) \(Self.reasonPhrases[status] ?? "")\r\n"
        }
        for field in fields {
            // The error leaves out the value, which may be a password.
            guard Self.isToken(field.name), !field.value.utf8.contains(where: \.isForbiddenInLine) else {
                throw .unwritable(part: "the header \(field.name.debugDescription)")
            }
            text += "\(field.name): \(field.value)\r\n"
        }
        return Array((text + "\r\n").utf8)
    }

    /// A token consists of visible ASCII characters other than delimiters (RFC 9110, 5.6.2).
    private static func isToken(_ text: String) -> Bool {
        !text.isEmpty && text.utf8.allSatisfy { $0 > .space && $0 < .delete && !#""(),/:;<=>?@[\]{}"#.utf8.contains($0) }
    }
}
