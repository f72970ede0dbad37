// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Reactor

extension TransportError {
    /// A port can't be had.
    ///
    /// - Parameters:
    ///   - what: for what it was to be.
    ///   - place: the address with the port.
    static func cannotListen(for what: String, on place: String, _ error: NetworkError) -> TransportError {
        let isPortInUse = if case .system(EADDRINUSE) = error { true } else { false }
        return TransportError("cannot listen for \(what) on \(place): \(reason(error))", isPortInUse: isPortInUse)
    }

    private static func reason(_ error: NetworkError) -> String {
        switch error {
        case .system(EADDRINUSE): return "another program listens there"
        case .system(EADDRNOTAVAIL): return "this machine doesn't have that address"
        default: return error.description.lowercased()
        }
    }
}
