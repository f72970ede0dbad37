// SPDX-License-Identifier: Apache-2.0

import AdminProtocol

/// A command could not be done.
enum AdminError: Error, CustomStringConvertible {
    /// Nobody listens there, or who does isn't heard.
    case noAnswer(host: String, port: Int, reason: String)
    /// Somebody answered that isn't a node's admin port.
    case notANode(host: String, port: Int, found: String)
    /// TLS could not be set up with the node.
    case tls(String)
    /// The node says why not.
    case refused(AdminFailure)
    /// A command of several steps failed: the cause, and what it has left.
    indirect case interrupted(AdminError, state: String)

    var description: String {
        switch self {
        case .noAnswer(let host, let port, let reason):
            "no node answers on \(host):\(port) (\(reason)); check that it is running, or pass its "
                + "admin address with --host and --port"
        case .notANode(let host, let port, let found):
            "\(host):\(port) is not a Tholos admin port: \(found)"
        case .tls(let reason): reason
        case .refused(let failure): failure.error
        case .interrupted(let cause, let state): "\(cause)\n\(state)"
        }
    }

    var exitCode: Int32 {
        switch self {
        case .noAnswer, .notANode, .tls: 3
        case .refused(let failure): failure.kind == .badRequest ? 2 : 1
        case .interrupted(let cause, _): cause.exitCode
        }
    }
}
