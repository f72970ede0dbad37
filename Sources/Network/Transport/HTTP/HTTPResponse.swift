// SPDX-License-Identifier: Apache-2.0

internal import HTTPProtocol

/// A response with its whole body.
package struct HTTPResponse: Sendable, Equatable {
    package let status: Int
    package let contentType: String
    package let body: [UInt8]
    /// More headers, by name.
    package var headers: [String: String] = [:]

    package init(status: Int, contentType: String = "application/json", body: [UInt8]) {
        self.status = status
        self.contentType = contentType
        self.body = body
    }
}

extension HTTPResponse {
    /// An error in the JSON format of the admin port. The message must not need escaping.
    static func failure(_ status: Int, _ message: String, kind: String = "bad_request") -> HTTPResponse {
        HTTPResponse(status: status, body: Array(#"{"error":"\#(message)","kind":"\#(kind)"}"#.utf8))
    }

    /// - Parameter connection: the value of the header `Connection`, if it needs one.
    func encodedHead(connection: String?) throws(HTTPError) -> [UInt8] {
        var head = HTTPHead(.response(status: status))
        head.add("content-type", contentType)
        head.add("content-length", String(body.count))
        head.add("x-content-type-options", "nosniff")
        for (name, value) in headers { head.add(name, value) }
        if let connection { head.add("connection", connection) }
        return try head.encoded()
    }
}
