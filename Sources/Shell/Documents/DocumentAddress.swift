// SPDX-License-Identifier: Apache-2.0

internal import Client
internal import ClientOptions
import ShellLanguage

/// `mongodb://USER:PASSWORD@HOST:PORT/DATABASE?OPTIONS`. Of several hosts it takes the first, since any node serves all data.
struct DocumentAddress {
    let host: String
    let port: UInt16?
    let database: String?
    /// The database that users of this address belong to.
    private(set) var authSource: String
    let user: String?
    let password: String?

    var role: String? { user.map(role(of:)) }

    func role(of user: String) -> String { authSource == "admin" ? user : "\(authSource).\(user)" }

    /// The scheme may be left out. Errors do not quote the address, which may hold a password.
    init(_ text: String) throws(ShellError) {
        let form = #/(?:mongodb://)?(?:([^:@/]*)(?::([^@/]*))?@)?([^,/?@]+)[^/?@]*(?:/([^/?@]*))?(?:\?([^@]*))?/#
        guard let parts = text.wholeMatch(of: form), let address = HostAddress(String(parts.3)) else {
            throw .usage("expected an address such as mongodb://HOST:PORT/DATABASE")
        }
        (host, port) = (address.host, address.port)
        (user, password, database) = (Self.decoded(parts.1), Self.decoded(parts.2), Self.decoded(parts.4))
        authSource = (user == nil ? nil : database) ?? "admin"
        for option in (parts.5 ?? "").split(separator: "&") {
            let name: Substring = option.prefix { $0 != "=" }
            switch name.lowercased() {
            case "authsource": authSource = Self.decoded(option.dropFirst(name.count + 1)) ?? authSource
            // The shell keeps one connection to the given host in any case.
            case "directconnection", "loadbalanced": break
            case "tls", "ssl": throw .usage("pass --tls instead of the address option \(name)")
            default: throw .usage("the shell does not support the address option \(name); omit it")
            }
        }
    }

    /// Resolves `%XX`; nil for an empty text.
    private static func decoded(_ text: Substring?) -> String? {
        var (rest, bytes): (Substring.UTF8View, [UInt8]) = ((text ?? "").utf8, [])
        while let byte = rest.popFirst() {
            let escaped: UInt8? = byte == UInt8(ascii: "%") ? UInt8(Substring(rest.prefix(2)), radix: 16) : nil
            bytes.append(escaped ?? byte)
            if escaped != nil { rest = rest.dropFirst(2) }
        }
        return bytes.isEmpty ? nil : String(decoding: bytes, as: UTF8.self)
    }
}
