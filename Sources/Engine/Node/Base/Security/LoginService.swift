// SPDX-License-Identifier: Apache-2.0

package import Access
internal import Environment
package import Model
import Synchronization

/// Why a login or a hash was refused.
///
/// The texts are Cassandra's.
package enum LoginFailure: Error, Equatable, Sendable, CustomStringConvertible {
    /// A wrong password, or no such role.
    case badCredentials(user: String)
    /// The password is right, and the role has no LOGIN.
    case notPermitted(user: String)
    case overloaded

    package var description: String {
        switch self {
        case .badCredentials(let user): "Provided username \(user) and/or password are incorrect"
        case .notPermitted(let user): "\(user) is not permitted to log in"
        case .overloaded: "Too many logins are in progress; try again in a few seconds"
        }
    }
}

/// What a node remembers between logins.
final class LoginMemory: Sendable {
    let hashing: HashingQueue
    let throttle: Mutex<LoginThrottle> = Mutex(LoginThrottle())
    /// By role, a digest of the password that matched last.
    ///
    /// It covers the verifier, so a new password invalidates it.
    let fingerprints: Mutex<[String: [UInt8]]> = Mutex([:])
    let fingerprintSecret: Mutex<[UInt8]?> = Mutex(nil)
    let decoySecret: Mutex<(epoch: UInt64, bytes: [UInt8])?> = Mutex(nil)

    init(hashing: any Executor) { self.hashing = HashingQueue(hashing) }
}

/// Checks passwords for all ports: off the shards' threads, slowed after failures, and audited.
///
/// Any thread may call it. Callbacks come within the call, or on a hashing thread.
package struct LoginService: Sendable {
    package typealias Outcome = Result<Principal, LoginFailure>

    private struct Attempt: Sendable {
        let key: LoginThrottle.Attempt
        let name: String
        let client: String
        let port: ClientPort

        init(_ name: String, _ client: String, _ port: ClientPort) {
            self.name = String(decoding: name.utf8.prefix(Roles.nameLengthMax + 1), as: UTF8.self)
            self.client = client
            self.port = port
            // Both spellings are one account, whether it exists or not.
            key = .init(host: client.withoutPort, name: self.name.hasPrefix("admin.") ? String(self.name.dropFirst(6)) : self.name)
        }
    }

    private static let fingerprintsMax: Int = 16_384

    let node: NodeContext

    private var memory: LoginMemory { node.loginMemory }
    private var now: UInt64 { node.environment.clock.monotonicNanoseconds() }

    /// Who a connection is until it logs in.
    package var initialPrincipal: Principal { node.options.security.requiresLogin ? .anonymous : .unrestricted }

    // MARK: New passwords

    /// Hashes a password with a new salt.
    ///
    /// - Parameter sha1User: if set, the password is also hashed for SCRAM-SHA-1 under this name.
    package func makeVerifier(
        password: String,
        sha1User: String? = nil,
        _ done: @escaping @Sendable (Result<PasswordVerifier, LoginFailure>) -> Void
    ) {
        let random: any RandomSource = node.environment.random
        let isAdded: Bool = memory.hashing.add(isSuspect: false) {
            var verifier: PasswordVerifier = PasswordVerifier(password: password, random: random.next)
            verifier.sha1 = sha1User.flatMap { SCRAMCredential.sha1(user: $0, password: password, random: random.next) }
            done(.success(verifier))
        }
        if !isAdded { done(.failure(.overloaded)) }
    }

    package func makeVerifier(password: String, sha1User: String? = nil) async -> Result<PasswordVerifier, LoginFailure> {
        await completion { done in makeVerifier(password: password, sha1User: sha1User) { done($0) } }
    }

    // MARK: Passwords in plain text

    /// Checks a password of SASL PLAIN or HTTP Basic.
    package func logIn(
        user: String,
        password: String,
        client: String,
        port: ClientPort,
        _ done: @escaping @Sendable (Outcome) -> Void
    ) {
        let attempt = Attempt(user, client, port)
        throttled(attempt, done) { isSuspect, finish in
            let name: String = node.schema.roles.account(user)?.name ?? attempt.name
            let verifier: PasswordVerifier = verifier(of: name)
            let fingerprint: [UInt8] = verifier.fingerprint(of: password, secret: fingerprintSecret)
            let isRemembered: @Sendable () -> Bool = { memory.fingerprints.withLock { $0[name] == fingerprint } }
            if isRemembered() { return finish(outcome(attempt, role: name, proven: verifier)) }
            let isAdded: Bool = memory.hashing.add(isSuspect: isSuspect) {
                // Of a driver's many connections, only the first pays for the hash.
                guard isRemembered() || verifier.matches(password) else {
                    return finish(.failure(.badCredentials(user: attempt.name)))
                }
                memory.fingerprints.withLock { fingerprints in
                    if fingerprints.count >= Self.fingerprintsMax { fingerprints = [:] }
                    fingerprints[name] = fingerprint
                }
                finish(outcome(attempt, role: name, proven: verifier))
            }
            if !isAdded { finish(.failure(.overloaded)) }
        }
    }

    /// Made at the first login: a node without logins takes no random numbers for it.
    private var fingerprintSecret: [UInt8] {
        memory.fingerprintSecret.withLock { secret in
            let bytes: [UInt8] = secret ?? (0..<32).map { _ in UInt8(truncatingIfNeeded: node.environment.random.next()) }
            secret = bytes
            return bytes
        }
    }

    // MARK: SCRAM

    /// The verifier of the role with exactly this name; a decoy if there is no such role, or it has no password.
    package func verifier(of name: String) -> PasswordVerifier {
        let schema: Schema = node.schema
        let decoy: PasswordVerifier = self.decoy(for: name)
        return schema.roles[name]?.verifier ?? decoy
    }

    /// A verifier that no password matches.
    ///
    /// Like a real one, it has the same salt on every node and after a restart.
    package func decoy(for name: String) -> PasswordVerifier {
        let schema: Schema = node.schema
        let secret: [UInt8] = memory.decoySecret.withLock { secret in
            if let secret, secret.epoch == schema.epoch { return secret.bytes }
            let bytes: [UInt8] = (schema.roles.all.first(where: \.isSuperuser)?.id ?? node.hostID).bytes
            secret = (schema.epoch, bytes)
            return bytes
        }
        return .decoy(for: name, secret: secret)
    }

    /// Ends an exchange whose proof the caller has checked against `verifier`.
    ///
    /// Answer the client only after it returns.
    package func conclude(
        name: String,
        isProven: Bool,
        verifier: PasswordVerifier,
        client: String,
        port: ClientPort
    ) async -> Outcome {
        let attempt = Attempt(name, client, port)
        return await withCheckedContinuation { continuation in
            throttled(attempt, { continuation.resume(returning: $0) }) { _, finish in
                finish(outcome(attempt, role: name, proven: isProven ? verifier : nil))
            }
        }
    }

    // MARK: Both

    /// Looks at the role as it is now: it may have changed while the login waited.
    private func outcome(_ attempt: Attempt, role name: String, proven: PasswordVerifier?) -> Outcome {
        guard let proven, let role = node.schema.roles[name], role.verifier == proven else {
            return .failure(.badCredentials(user: attempt.name))
        }
        guard role.canLogin else { return .failure(.notPermitted(user: attempt.name)) }
        return .success(Principal(role, checksPermissions: node.options.security.checksPermissions))
    }

    /// Runs `check` after the wait that the attempt has earned, and holds a failure back.
    private func throttled(
        _ attempt: Attempt,
        _ done: @escaping @Sendable (Outcome) -> Void,
        check: @escaping @Sendable (_ isSuspect: Bool, _ finish: @escaping @Sendable (Outcome) -> Void) -> Void
    ) {
        guard let (wait, isSuspect) = memory.throttle.withLock({ $0.begin(attempt.key, at: now) }) else {
            record(attempt, .failure(.overloaded))
            return done(.failure(.overloaded))
        }
        after(wait) {
            check(isSuspect) { outcome in
                record(attempt, outcome)
                let hold: UInt64 = memory.throttle.withLock { throttle in
                    switch outcome {
                    case .success: throttle.noteSuccess(attempt.key)
                    case .failure(.overloaded): break
                    case .failure: return throttle.noteFailure(attempt.key, at: now)
                    }
                    return 0
                }
                after(hold) {
                    memory.throttle.withLock { $0.end(attempt.key) }
                    done(outcome)
                }
            }
        }
    }

    private func after(_ nanoseconds: UInt64, _ body: @escaping @Sendable () -> Void) {
        if nanoseconds == 0 { body() } else { memory.hashing.executor.schedule(after: nanoseconds, body) }
    }

    private func record(_ attempt: Attempt, _ outcome: Outcome) {
        let (client, port) = (attempt.client, attempt.port)
        switch outcome {
        // Each request to the admin port is a login, and has its own line.
        case .success where port == .admin: break
        case .success(let principal):
            node.audit.record(AuditEvent(.login, user: principal.name, client: client, port: port, action: "login"))
        case .failure(let failure):
            node.audit.record(
                AuditEvent(
                    .loginFailure,
                    user: attempt.name,
                    client: client,
                    port: port,
                    action: "login",
                    error: failure.description
                )
            )
        }
    }
}
