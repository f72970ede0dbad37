// SPDX-License-Identifier: Apache-2.0

import Model

/// Refuses requests that are addressed to a foreign name.
///
/// By DNS rebinding, a web page can reach the admin port under its own domain, as a request of the same origin. Only the `Host`
/// header shows that. An IP address cannot be rebound, so every address is accepted.
struct HostCheck: Sendable {
    private let names: Set<String>

    init(_ configuration: Configuration) {
        let configured: [String?] = [
            "localhost", configuration.adminAddress, configuration.rpcAddress, configuration.broadcastRPCAddress,
            configuration.listenAddress, configuration.broadcastAddress, configuration.documentAddress,
        ]
        let listed: [String] = (configuration.adminHostNames ?? "").split { $0 == "," || $0 == " " }.map(String.init)
        names = Set((configured.compactMap { $0 } + listed).map { Self.normalized($0[...]) })
    }

    /// - Parameter header: the value of `Host`; nil if there is none, which no browser allows.
    func accepts(_ header: String?) -> Bool {
        guard let header else { return true }
        var host: Substring = header[...]
        if let colon = host.lastIndex(of: ":"), !host.hasSuffix("]"), !Self.isAddress(host) {
            guard host[colon...].dropFirst().utf8.allSatisfy({ (48...57).contains($0) }) else { return false }
            host = host[..<colon]
        }
        if host.hasPrefix("["), host.hasSuffix("]") { return Self.isAddress(host.dropFirst().dropLast().prefix { $0 != "%" }) }
        let name: String = Self.normalized(host)
        return Self.isAddress(host) || names.contains(name) || HostName.ownNames.contains(name)
    }

    private static func isAddress(_ text: Substring) -> Bool { InetText.parse(Array(text.utf8)[...]) != nil }

    private static func normalized(_ name: Substring) -> String { (name.hasSuffix(".") ? name.dropLast() : name).lowercased() }
}
