// SPDX-License-Identifier: Apache-2.0

package import Environment
internal import Synchronization
package import TLS

/// TLS 1.2 and 1.3 for the ports of clients, with files that are reloaded when they change.
package final class ServerTLS: Sendable {
    package struct Settings: Sendable {
        /// Whether plain connections are refused.
        package var isRequired: Bool
        package var certificate: String
        package var key: String
        /// With it, TLS clients need a certificate.
        package var authority: String?
        /// In nanoseconds.
        package var handshakeTimeout: UInt64 = 10_000_000_000

        package init(isRequired: Bool, certificate: String, key: String, authority: String?) {
            self.isRequired = isRequired
            self.certificate = certificate
            self.key = key
            self.authority = authority
        }
    }

    struct Loaded: Sendable {
        let credentials: TLSCredentials
        let context: TLSContext

        fileprivate init(_ files: TLSFiles, _ contents: TLSFiles.Contents) throws(TLSError) {
            credentials = try TLSCredentials(files, contents, roles: [.server])
            context = try TLSContext(credentials, role: .server)
        }
    }

    private static let pollNanoseconds: UInt64 = 1_000_000_000
    private static let ticketKeyLifetime: UInt64 = 86_400_000_000_000

    let settings: Settings
    let clock: any Clock
    /// For what any client can cause.
    ///
    /// It is apart from the reloads' lines, which it must not crowd out.
    let notices: RareNotices
    private let notice: @Sendable (String) -> Void
    private let files: TLSFiles
    private let fileSystem: any FileSystem
    private let state: Mutex<Loaded>
    private let reloadFailure: Mutex<TLSError?> = Mutex(nil)
    /// Held for a whole reload, so that older files cannot replace newer ones.
    private let reloading: Mutex<Void> = Mutex(())

    /// - Throws: `TransportError` that names the file that cannot be used, and why.
    package init(
        _ settings: Settings,
        fileSystem: any FileSystem,
        clock: any Clock,
        notice: @escaping @Sendable (String) -> Void
    ) throws(TransportError) {
        self.settings = settings
        self.fileSystem = fileSystem
        self.clock = clock
        self.notice = notice
        notices = RareNotices(notice)
        files = TLSFiles(
            certificate: PEMFile("client_certificate", settings.certificate),
            key: PEMFile("client_key", settings.key),
            authority: PEMFile("client_authority", settings.authority)
        )
        do {
            state = Mutex(try Loaded(files, try files.read(from: fileSystem)))
        } catch {
            throw TransportError("\(error)")
        }
        if let warning { notice(warning) }
    }

    /// Why most clients refuse the certificate in use. Those that pin it accept any dates, so the node starts anyway.
    package var warning: String? {
        current.credentials.clientProblem(now: clock.secondsSinceEpoch()).map { "TLS clients may refuse this node: \($0)" }
    }

    /// For the next connection.
    var current: Loaded { state.withLock { $0 } }

    package var status: TLSStatus { TLSStatus(current.credentials, reloadFailure: reloadFailure.withLock { $0 }) }

    /// Uses the files' present contents for new connections, and returns whether they had changed.
    ///
    /// - Throws: `TransportError` if they cannot be used. The previous ones then stay in use.
    package func reload() throws(TransportError) -> Bool {
        try reloading.withLock { _ throws(TransportError) in
            var failure: TLSError?
            defer { reloadFailure.withLock { $0 = failure } }
            do throws(TLSError) {
                let contents: TLSFiles.Contents = try files.read(from: fileSystem)
                guard contents != current.credentials.contents else { return false }
                let fresh: Loaded = try Loaded(files, contents)
                if let problem = fresh.credentials.problem(replacing: current.credentials, now: clock.secondsSinceEpoch()) {
                    throw problem
                }
                state.withLock { $0 = fresh }
                LogLevel.info.write("Reloaded the TLS certificates for clients", to: notice)
                if let warning { notice(warning) }
                return true
            } catch {
                failure = error
                throw TransportError("\(error)")
            }
        }
    }

    /// Reloads every second on an executor that may block, for as long as both exist.
    ///
    /// Each problem is logged once.
    package func watch(on executor: any Executor, after lastProblem: String? = nil) {
        executor.schedule(after: Self.pollNanoseconds) { [weak self] in
            guard let self else { return }
            var problem: String?
            do throws(TransportError) {
                _ = try reload()
                problem = current.credentials.dateProblem(now: clock.secondsSinceEpoch()).map {
                    "TLS clients cannot connect unless they pin the certificate: \($0)"
                }
            } catch {
                problem = "Keeping the previous TLS certificates for clients: \(error)"
            }
            if let problem, problem != lastProblem { LogLevel.error.write(problem, to: notice) }
            watch(on: executor, after: problem)
        }
    }

    /// Replaces the key of the session tickets each day, for as long as this and the executor exist.
    ///
    /// OpenSSL never does, and whoever learns that key can decrypt the recorded sessions of TLS 1.2.
    package func rotateTicketKeys(on executor: any Executor) {
        executor.schedule(after: Self.ticketKeyLifetime) { [weak self] in
            guard let self else { return }
            reloading.withLock { _ in
                if let fresh = try? Loaded(self.files, self.current.credentials.contents) { self.state.withLock { $0 = fresh } }
            }
            rotateTicketKeys(on: executor)
        }
    }
}
