// SPDX-License-Identifier: Apache-2.0

import Access
internal import BSON
import Bytes
internal import Environment
import Model
import Synchronization

/// The logins of the console, by their bearer tokens.
///
/// A token is no cookie: a browser sends cookies to every port of a host, and with requests that other pages make.
final class ConsoleSessions: Sendable {
    private struct Session {
        let principal: Principal
        /// A new password ends the session.
        let verifier: PasswordVerifier?
        let openedAt: UInt64
        var usedAt: UInt64

        func isExpired(at now: UInt64) -> Bool { now > usedAt + idleTime || now > openedAt + lifetime }
    }

    /// In nanoseconds.
    static let idleTime: UInt64 = 30 * 60 * 1_000_000_000
    static let lifetime: UInt64 = 12 * 3600 * 1_000_000_000
    /// A further login of a role ends its least recently used session, and never that of another role.
    static let perRoleMax: Int = 32

    private let clock: any Clock
    private let random: any RandomSource
    private let sessions: Mutex<[String: Session]> = Mutex([:])

    init(clock: any Clock, random: any RandomSource) { (self.clock, self.random) = (clock, random) }

    /// Returns the token of a new session.
    func open(for principal: Principal, in schema: Schema) -> String {
        let token: String = Base64.encode((0..<30).map { _ in UInt8(truncatingIfNeeded: random.next()) })
        let now: UInt64 = clock.monotonicNanoseconds()
        let session = Session(principal: principal, verifier: principal.role(in: schema)?.verifier, openedAt: now, usedAt: now)
        sessions.withLock { sessions in
            sessions = sessions.filter { !$0.value.isExpired(at: now) }
            let own: [String: Session] = sessions.filter { $0.value.principal == principal }
            if own.count >= Self.perRoleMax, let oldest = own.min(by: { $0.value.usedAt < $1.value.usedAt }) {
                sessions[oldest.key] = nil
            }
            sessions[token] = session
        }
        return token
    }

    /// Nil if the session has ended, or its role was dropped, lost LOGIN or has a new password.
    func principal(of token: String, in schema: Schema) -> Principal? {
        let now: UInt64 = clock.monotonicNanoseconds()
        return sessions.withLock { sessions in
            guard var session = sessions.removeValue(forKey: token), !session.isExpired(at: now),
                let role = session.principal.role(in: schema), role.canLogin, role.verifier == session.verifier
            else { return nil }
            session.usedAt = now
            sessions[token] = session
            return session.principal
        }
    }

    func close(_ token: String) { sessions.withLock { $0[token] = nil } }
}
