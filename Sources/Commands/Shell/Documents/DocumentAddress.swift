// SPDX-License-Identifier: Apache-2.0

internal import Client
internal import ClientOptions
import ShellLanguage
internal import ToolSupport

/// `mongodb://USER:PASSWORD@HOST:PORT/DATABASE?OPTIONS`.
struct DocumentAddress {
    /// Never empty.
    let hosts: [HostAddress]
    let options: AddressOptions
    let database: String?
    /// The database that users of this address belong to.
    let authSource: String
    let user: String?
    let password: String?

    var role: String? { user.map(role(of:)) }

    func role(of user: String) -> String { authSource == "admin" ? user : "\(authSource).\(user)" }

    /// The scheme may be left out. Errors do not quote the address, which may hold a password.
    init(_ text: String) throws(ShellError) {
        let form = #/(?:mongodb://)?(?:([^:@/]*)(?::([^@/]*))?@)?([^/?@]+)(?:/([^/?@]*))?(?:\?([^@]*))?/#
        let malformed: ShellError = .usage("expected an address such as mongodb://HOST:PORT/DATABASE")
        guard let parts = text.wholeMatch(of: form) else { throw malformed }
        hosts = try parts.3.split(separator: ",", omittingEmptySubsequences: false).map { (host) throws(ShellError) in
            guard let address = HostAddress(String(host)) else { throw malformed }
            return address
        }
        func decoded(_ part: Substring?) -> String? { part?.isEmpty == false ? part?.percentDecoded : nil }
        (user, password, database) = (decoded(parts.1), decoded(parts.2), decoded(parts.4))
        options = try AddressOptions(parts.5 ?? "")
        authSource = options.authSource ?? (user == nil ? nil : database) ?? "admin"
    }
}
