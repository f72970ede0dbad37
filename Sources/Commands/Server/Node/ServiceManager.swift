// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Reports the node's state to systemd, by the protocol of sd_notify(3).
enum ServiceManager {
    /// Does nothing unless `NOTIFY_SOCKET` is set.
    static func notify(_ state: String, _ log: NodeLog) {
        guard let path = ProcessInfo.processInfo.environment["NOTIFY_SOCKET"], !path.isEmpty else { return }
        let code: Int32 = send(state, to: path)
        if code != 0 { log.warning("Cannot send \(state) to NOTIFY_SOCKET \(path): \(String(cString: strerror(code)))") }
    }

    /// Returns 0 or an `errno`.
    private static func send(_ state: String, to path: String) -> Int32 {
        var address: sockaddr_un = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        // An "@" stands for the zero byte of an abstract address.
        let name: [UInt8] = path.hasPrefix("@") ? [0] + path.utf8.dropFirst() : Array(path.utf8)
        guard name.count <= MemoryLayout.size(ofValue: address.sun_path) else { return ENAMETOOLONG }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
        let descriptor: Int32 = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        let length: socklen_t = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(descriptor, state, state.utf8.count, 0, $0, length) < 0 ? errno : 0
            }
        }
    }
}
