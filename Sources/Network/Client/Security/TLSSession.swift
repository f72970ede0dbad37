// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Remembers why TLS failed on one connection.
///
/// In TLS 1.3 a server rejects a client's certificate after the client's handshake is complete. So if the first request fails,
/// `failure` may have the real reason.
package final class TLSSession: Sendable {
    private let place: String
    private let reason: Mutex<ClientError?> = Mutex(nil)

    init(place: String) { self.place = place }

    package var failure: ClientError? { reason.withLock { $0 } }

    /// Returns the first failure.
    ///
    /// - Parameter isTransient: whether another attempt with the same options may succeed.
    @discardableResult
    func fail(_ cause: String, isTransient: Bool = false) -> ClientError {
        let message: String = "TLS with \(place) failed: \(cause)"
        return reason.withLock { reason in
            let first: ClientError = reason ?? (isTransient ? ClientError(.connection, message) : .security(message))
            reason = first
            return first
        }
    }
}
