// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import NIOCore

extension TransportError {
    /// A port can't be had.
    ///
    /// - Parameters:
    ///   - what: for what it was to be.
    ///   - place: the address with the port.
    static func cannotListen(for what: String, on place: String, _ error: any Error) -> TransportError {
        TransportError("cannot listen for \(what) on \(place): \(reason(error))")
    }

    private static func reason(_ error: any Error) -> String {
        if error is SocketAddressError.UnknownHost { return "no such host" }
        guard let code = (error as? IOError)?.errnoCode else { return "\(error)" }
        switch code {
        case EADDRINUSE: return "another program listens there"
        case EADDRNOTAVAIL: return "this machine doesn't have that address"
        default: return String(cString: strerror(code)).lowercased()
        }
    }
}
