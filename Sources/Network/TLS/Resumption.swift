// SPDX-License-Identifier: Apache-2.0

internal import CTLS
internal import Environment

/// Ends a server's sessions when a certificate of their first handshake expires, so that the client makes a full handshake.
///
/// A resumed handshake shows no certificates, and gets a ticket with a new lifetime. So each ticket carries the expiry along.
enum Resumption {
    /// Makes a context put the expiry into its tickets, and ignore tickets that are past it.
    static func limitTickets(of context: OpaquePointer) -> Bool {
        SSL_CTX_set_session_ticket_cb(
            context,
            { connection, _ in
                let session = SSL_get_session(connection)
                guard Resumption.expiry(of: session) == nil else { return 1 }
                var expiry = TLSStream.owner(ofConnection: connection).validUntil
                return SSL_SESSION_set1_ticket_appdata(session, &expiry, MemoryLayout<Int64>.size)
            },
            { _, session, _, _, status, _ in
                guard status == SSL_TICKET_SUCCESS || status == SSL_TICKET_SUCCESS_RENEW,
                    let expiry = Resumption.expiry(of: session), SystemClock().secondsSinceEpoch() < expiry
                else { return SSL_TICKET_RETURN_IGNORE_RENEW }
                return status == SSL_TICKET_SUCCESS ? SSL_TICKET_RETURN_USE : SSL_TICKET_RETURN_USE_RENEW
            },
            nil
        ) == 1
    }

    /// For clients of TLS 1.2 that resume without tickets. Resumption does not prolong their sessions.
    static func limitCachedSession(of connection: OpaquePointer, to expiry: Int64) {
        guard SSL_session_reused(connection) == 0, let session = SSL_get_session(connection) else { return }
        // OpenSSL still resumes a session in the second in which its timeout ends.
        let seconds = Int(expiry - SystemClock().secondsSinceEpoch()) - 1
        if seconds <= 0 {
            SSL_CTX_remove_session(SSL_get_SSL_CTX(connection), session)
        } else if seconds < SSL_SESSION_get_timeout(session) {
            SSL_SESSION_set_timeout(session, seconds)
        }
    }

    private static func expiry(of session: OpaquePointer?) -> Int64? {
        var (data, size): (UnsafeMutableRawPointer?, Int) = (nil, 0)
        SSL_SESSION_get0_ticket_appdata(session, &data, &size)
        return size == MemoryLayout<Int64>.size ? data?.loadUnaligned(as: Int64.self) : nil
    }
}
