// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Glibc
package import TLS

/// Why a port, a loop or a connection could not be opened, or why a connection has ended.
package enum NetworkError: Error, CustomStringConvertible {
    /// A system call failed with this `errno`.
    case system(Int32)
    case unknownHost
    case invalidPort(Int)
    case connectTimeout(nanoseconds: UInt64)
    case handshakeTimeout(nanoseconds: UInt64)
    case tls(TLSFailure)
    /// The task was cancelled, or the loop has stopped.
    case cancelled

    package var description: String {
        switch self {
        case .system(let code): String(cString: strerror(code))
        case .unknownHost: "no such host"
        case .invalidPort(let port): "the port \(port) is not between 0 and 65535"
        case .connectTimeout(let nanoseconds): "timed out after \(Double(nanoseconds) / 1e9) s"
        case .handshakeTimeout(let nanoseconds): "no handshake within \(Double(nanoseconds) / 1e9) s"
        case .tls(let failure): failure.reason(own: "this end", now: SystemClock().secondsSinceEpoch())
        case .cancelled: "the attempt was cancelled"
        }
    }
}
