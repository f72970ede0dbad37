// SPDX-License-Identifier: Apache-2.0

/// Says whether the console may run a language's queries for a client while logins are off.
///
/// Only the ports' addresses protect the data then, and the admin port must not widen them.
struct QueryReach: Sendable {
    /// Whether the language's own port listens wherever the admin port does.
    private let isAsWide: Bool

    /// - Parameters:
    ///   - host: where the language's port listens; nil if it is disabled.
    ///   - adminHost: where the admin port listens.
    init(host: String?, adminHost: String) { isAsWide = host.map { ["0.0.0.0", "::", adminHost].contains($0) } ?? false }

    /// - Parameter client: its address and port.
    func includes(_ client: String) -> Bool {
        let address: Substring = client[..<(client.lastIndex(of: ":") ?? client.endIndex)]
        return isAsWide || address == "::1" || address.hasPrefix("127.") || address.hasPrefix("::ffff:127.")
    }
}
