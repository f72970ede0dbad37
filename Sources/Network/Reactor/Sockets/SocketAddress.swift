// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// An IPv4 or IPv6 address with a port.
package struct SocketAddress: Hashable, Sendable {
    /// 4 or 16 bytes.
    private let ip: [UInt8]
    package var port: Int
    /// The interface of a link-local IPv6 address.
    private var scope: UInt32 = 0

    package init(ip: [UInt8], port: Int) {
        self.ip = ip
        self.port = port
    }

    /// Reads a `sockaddr`; nil for another family.
    private init?(_ raw: UnsafeRawPointer) {
        switch Int32(raw.loadUnaligned(as: sa_family_t.self)) {
        case AF_INET:
            let address = raw.loadUnaligned(as: sockaddr_in.self)
            self.init(ip: withUnsafeBytes(of: address.sin_addr) { Array($0) }, port: Int(address.sin_port.bigEndian))
        case AF_INET6:
            let address = raw.loadUnaligned(as: sockaddr_in6.self)
            self.init(ip: withUnsafeBytes(of: address.sin6_addr) { Array($0) }, port: Int(address.sin6_port.bigEndian))
            scope = address.sin6_scope_id
        default: return nil
        }
    }

    /// The address that a system call fills in; nil if the call fails.
    static func filled(by call: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32) -> SocketAddress? {
        var storage = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        return withUnsafeMutablePointer(to: &storage) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { call($0, &length) } >= 0 ? SocketAddress(pointer) : nil
        }
    }

    /// The addresses of a host, in the system's order of preference; never none.
    ///
    /// It may wait for DNS, unless `numericOnly` allows only an address as the host.
    package static func resolve(_ host: String, port: Int, numericOnly: Bool = false) throws(NetworkError) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        hints.ai_flags = numericOnly ? AI_NUMERICHOST : 0
        var list: UnsafeMutablePointer<addrinfo>?
        errno = 0
        guard !host.utf8.contains(0), getaddrinfo(host, "0", &hints, &list) == 0, let list else {
            throw errno == EMFILE || errno == ENFILE ? .system(errno) : .unknownHost
        }
        defer { freeaddrinfo(list) }
        var addresses: [SocketAddress] = []
        for entry in sequence(first: list, next: { $0.pointee.ai_next }) {
            guard var address = SocketAddress(entry.pointee.ai_addr) else { continue }
            address.port = port
            if !addresses.contains(address) { addresses.append(address) }
        }
        guard !addresses.isEmpty else { throw .unknownHost }
        return addresses
    }

    var family: Int32 { ip.count == 4 ? AF_INET : AF_INET6 }

    /// The address as text, without the port.
    package var host: String {
        var text = [UInt8](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(family, ip, &text, socklen_t(INET6_ADDRSTRLEN))
        return String(decoding: text.prefix { $0 != 0 }, as: UTF8.self)
    }

    /// The address of the same family that stands for all of this machine's.
    func wildcard(port: Int) -> SocketAddress { SocketAddress(ip: ip.map { _ in 0 }, port: port) }

    /// Passes the address to a system call, and throws if that fails.
    func pass(to call: (UnsafePointer<sockaddr>, socklen_t) -> Int32) throws(NetworkError) {
        guard let port = UInt16(exactly: port)?.bigEndian else { throw .invalidPort(port) }
        func pass<Address>(_ address: Address) throws(NetworkError) {
            let code = withUnsafePointer(to: address) { pointer in
                let generic = UnsafeRawPointer(pointer).assumingMemoryBound(to: sockaddr.self)
                return call(generic, socklen_t(MemoryLayout<Address>.size)) == 0 ? 0 : errno
            }
            guard code == 0 else { throw .system(code) }
        }
        if family == AF_INET {
            var address = sockaddr_in()
            (address.sin_family, address.sin_port) = (sa_family_t(family), port)
            withUnsafeMutableBytes(of: &address.sin_addr) { $0.copyBytes(from: ip) }
            try pass(address)
        } else {
            var address = sockaddr_in6()
            (address.sin6_family, address.sin6_port, address.sin6_scope_id) = (sa_family_t(family), port, scope)
            withUnsafeMutableBytes(of: &address.sin6_addr) { $0.copyBytes(from: ip) }
            try pass(address)
        }
    }
}
