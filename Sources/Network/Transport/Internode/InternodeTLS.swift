// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Reactor
internal import Synchronization
internal import TLS

/// With what a node shows the others who it is, and knows them: files in PEM.
package struct InternodeCertificates: Hashable, Sendable {
    /// Its own certificate, followed by those between it and the authority's, if any.
    package var certificate: String
    /// The private key of its certificate.
    package var key: String
    /// The certificates of those who sign nodes' certificates.
    package var authority: String

    package init(certificate: String, key: String, authority: String) {
        self.certificate = certificate
        self.key = key
        self.authority = authority
    }
}

/// TLS between nodes: version 1.3, and each side has to show a certificate that the authority has signed. Names
/// in certificates aren't compared with addresses: who has a certificate of the authority is a node.
final class InternodeTLS: Sendable {
    private struct Contexts: Sendable {
        let credentials: TLSCredentials
        let client: TLSContext
        let server: TLSContext

        init(_ files: TLSFiles, _ contents: TLSFiles.Contents) throws(TLSError) {
            credentials = try TLSCredentials(files, contents, roles: [.client, .server])
            client = try TLSContext(credentials, role: .client, minimumVersion: .tls13)
            server = try TLSContext(credentials, role: .server, minimumVersion: .tls13)
            server.disableResumption()
        }
    }

    private let files: TLSFiles
    private let fileSystem: any FileSystem
    private let clock: any Clock = SystemClock()
    private let contexts: Mutex<Contexts>
    private let reloadFailure: Mutex<TLSError?> = Mutex(nil)

    /// - Throws: `TransportError` that names the file that can't be used.
    init(_ paths: InternodeCertificates, _ fileSystem: any FileSystem) throws {
        files = TLSFiles(
            certificate: PEMFile("internode_certificate", paths.certificate),
            key: PEMFile("internode_key", paths.key),
            authority: PEMFile("internode_authority", paths.authority)
        )
        self.fileSystem = fileSystem
        do {
            contexts = Mutex(try Contexts(files, try files.read(from: fileSystem)))
        } catch {
            throw TransportError("\(error)")
        }
    }

    /// For the next connection to another node.
    var client: TLSContext { contexts.withLock { $0.client } }
    /// For the next connection from another node.
    var server: TLSContext { contexts.withLock { $0.server } }

    private var credentials: TLSCredentials { contexts.withLock { $0.credentials } }

    var status: TLSStatus { TLSStatus(credentials, reloadFailure: reloadFailure.withLock { $0 }) }

    /// Why other nodes are likely to refuse this one. It may pass, or their authority may differ, so the node starts anyway.
    var warning: String? {
        credentials.nodeProblem(now: clock.secondsSinceEpoch()).map { "Other nodes may refuse this one: \($0)" }
    }

    /// Takes the files as they are by now for the connections that are made from now on.
    ///
    /// - Returns: whether they have changed.
    /// - Throws: `TransportError` that names the file that can't be used: then all stays as it was.
    func reload() throws -> Bool {
        var failure: TLSError?
        defer { reloadFailure.withLock { $0 = failure } }
        do throws(TLSError) {
            let contents = try files.read(from: fileSystem)
            guard contents != credentials.contents else { return false }
            let fresh = try Contexts(files, contents)
            if let problem = fresh.credentials.problem(replacing: credentials, now: clock.secondsSinceEpoch()) { throw problem }
            contexts.withLock { $0 = fresh }
            return true
        } catch {
            failure = error
            throw TransportError("\(error)")
        }
    }

    /// Why a connection isn't to be had, in words for who set the cluster up; nil for errors that aren't of TLS,
    /// or that tell only of a connection's end.
    func reason(_ error: NetworkError?) -> String? {
        guard case .tls(let failure) = error else { return nil }
        let reason = failure.reason(own: "this node", now: clock.secondsSinceEpoch())
        return failure.isPlainPeer ? reason + "; set the same internode_encryption on all nodes" : reason
    }
}
