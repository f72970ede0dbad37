// SPDX-License-Identifier: Apache-2.0

import Bytes
import Foundation
import Model

/// Where machines are that a configuration names.
enum HostName {
    /// The addresses of a name as `/etc/hosts` or DNS have it, each of 4 or 16 bytes; none if nobody knows it at the moment.
    ///
    /// Those of IPv4 alone if there are some: a machine that has both would be taken for two.
    ///
    /// - Parameter host: the name, or an address itself.
    static func addresses(of host: String) -> [[UInt8]] {
        if let address = InetText.parse(Array(host.utf8)[...]) { return [address] }
        // The system would take 10.1 for 10.0.0.1.
        guard host.contains(where: \.isLetter) else { return [] }
        var wanted = addrinfo()
        wanted.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, nil, &wanted, &found) == 0, let first = found else { return [] }
        defer { freeaddrinfo(first) }
        var addresses: [[UInt8]] = []
        var next: UnsafeMutablePointer<addrinfo>? = first
        while let entry = next?.pointee {
            if let address = bytes(of: entry) { addresses.append(address) }
            next = entry.ai_next
        }
        let short = addresses.filter { $0.count == 4 }
        return short.isEmpty ? addresses : short
    }

    /// The address as text where a name is to be listened on; the name itself if nobody knows it.
    static func addressText(of host: String) -> String {
        guard let address = addresses(of: host).first else { return host }
        return address.withView { InetText.text($0) } ?? host
    }

    /// Whether only this machine can reach a listener on `host`.
    static func isLoopback(_ host: String) -> Bool {
        let found: [[UInt8]] = addresses(of: host)
        return !found.isEmpty && found.allSatisfy { $0.count == 4 ? $0[0] == 127 : $0 == Array(repeating: 0, count: 15) + [1] }
    }

    /// This machine's name as set, in lower case.
    static var own: String? {
        var buffer = [CChar](repeating: 0, count: 256)
        guard gethostname(&buffer, buffer.count - 1) == 0 else { return nil }
        return String(decoding: buffer.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self).lowercased()
    }

    /// This machine's name in lower case: as set, short, and fully qualified. Looked up at the first use.
    static let ownNames: Set<String> = {
        guard let name = own else { return [] }
        var names: Set<String> = [name, String(name.prefix { $0 != "." })]
        var wanted = addrinfo()
        wanted.ai_flags = AI_CANONNAME
        var found: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(name, nil, &wanted, &found) == 0, let first = found else { return names }
        defer { freeaddrinfo(first) }
        if let canonical = first.pointee.ai_canonname { names.insert(String(cString: canonical).lowercased()) }
        return names
    }()

    private static func bytes(of entry: addrinfo) -> [UInt8]? {
        guard let socketAddress = entry.ai_addr else { return nil }
        let start = UnsafeRawPointer(socketAddress)
        switch entry.ai_family {
        case AF_INET: return withUnsafeBytes(of: start.load(as: sockaddr_in.self).sin_addr) { Array($0) }
        case AF_INET6: return withUnsafeBytes(of: start.load(as: sockaddr_in6.self).sin6_addr) { Array($0) }
        default: return nil
        }
    }
}
