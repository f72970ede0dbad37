// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import HTTPProtocol

/// The parts of a request that the admin port acts on.
package struct HTTPRequest: Sendable {
    package let method: String
    /// The path as it was sent, without a query.
    package let path: String
    package let contentType: String?
    /// The origin of the web page that sent the request.
    package let origin: String?
    package var body: [UInt8]
    /// The values of the headers `Host` and `Authorization`.
    package var host: String?
    package var authorization: String?
    /// Whether it has the header `Sec-Tholos-Client`. Browsers let no page set a header that begins with `Sec-`.
    package var isFromTool: Bool = false
    /// The client's address and port.
    package var client: String = "?"

    package init(
        method: String,
        path: String,
        contentType: String? = nil,
        origin: String? = nil,
        body: [UInt8] = []
    ) {
        self.method = method
        self.path = path
        self.contentType = contentType
        self.origin = origin
        self.body = body
    }
}

extension HTTPRequest {
    /// A request whose body has not been read yet.
    init(_ head: HTTPHead, client: String) {
        guard case .request(let method, let target) = head.startLine else { invariantFailure("a server parsed a response") }
        let (authority, path) = Self.split(target: target)
        self.init(
            method: method,
            path: path,
            contentType: head.values(of: "content-type").first,
            origin: head.values(of: "origin").first
        )
        // Several hosts are joined, and so match no name.
        let hosts = authority.map { [$0] } ?? head.values(of: "host")
        if !hosts.isEmpty { host = hosts.joined(separator: ", ") }
        isFromTool = !head.values(of: "sec-tholos-client").isEmpty
        authorization = head.values(of: "authorization").first
        self.client = client
    }

    /// The target may be a whole URL, whose host then counts instead of the header `Host` (RFC 9112, 3.2.2).
    private static func split(target: String) -> (authority: String?, path: String) {
        let location = target.prefix { $0 != "?" }
        guard let scheme = ["http://", "https://"].first(where: { location.prefix($0.count).lowercased() == $0 }) else {
            return (nil, String(location))
        }
        let authority = location.dropFirst(scheme.count).prefix { $0 != "/" }
        let path = location[authority.endIndex...]
        // A login before the host must not reach the audit log.
        let host = authority.lastIndex(of: "@").map { authority[$0...].dropFirst() } ?? authority
        return (String(host), path.isEmpty ? "/" : String(path))
    }
}
