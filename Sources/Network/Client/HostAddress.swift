// SPDX-License-Identifier: Apache-2.0

/// A node's address as users type it: `host`, `host:port`, `::1` or `[::1]:port`.
package struct HostAddress: Equatable, Sendable {
    package let host: String
    package let port: UInt16?

    /// Nil if the host is empty or the port is not 1 to 65535.
    package init?(_ text: String) {
        var (host, port): (Substring, Substring?) = (text[...], nil)
        let hasPort = text.hasPrefix("[") ? !text.hasSuffix("]") : text.count { $0 == ":" } == 1
        if hasPort, let colon = text.lastIndex(of: ":") { (host, port) = (text[..<colon], text[colon...].dropFirst()) }
        if host.hasPrefix("[") {
            guard host.hasSuffix("]") else { return nil }
            host = host.dropFirst().dropLast()
        }
        self.host = String(host)
        self.port = port.flatMap { UInt16($0) }
        guard !host.isEmpty, port == nil || (self.port ?? 0) > 0 else { return nil }
    }
}
