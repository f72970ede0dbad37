// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import TLS
import Transport

/// Finds what is wrong with the certificates for clients and for nodes, for the log, `reloadssl` and `doctor`.
final class CertificateReview: Sendable {
    private static let pollNanoseconds: UInt64 = 1_000_000_000

    private let clients: ServerTLS?
    private let nodes: InternodeNetwork?
    private let clock: any Clock
    private let notice: @Sendable (String) -> Void

    init(clients: ServerTLS?, nodes: InternodeNetwork?, clock: any Clock, notice: @escaping @Sendable (String) -> Void) {
        self.clients = clients
        self.nodes = nodes
        self.clock = clock
        self.notice = notice
    }

    /// Those of all certificates and authorities that the node has loaded.
    var expiries: [CertificateExpiry] { statuses.flatMap(\.credentials.expiries) }

    var findings: [SecurityFinding] { loadingFindings + trustFindings }

    /// Logs each new finding about trust, now and for as long as this and the executor exist.
    func watch(on executor: any Executor) { if !statuses.isEmpty { watch(on: executor, after: nil, logged: []) } }

    /// What the findings depend on. A review checks signatures, so it is not repeated each second.
    private struct Inputs: Equatable {
        let contents: [TLSFiles.Contents]
        let hour: Int64
    }

    private func watch(on executor: any Executor, after previous: Inputs?, logged: [SecurityFinding]) {
        let inputs = Inputs(contents: statuses.map(\.credentials.contents), hour: clock.secondsSinceEpoch() / 3600)
        let found = inputs == previous ? logged : trustFindings
        for finding in found where !logged.contains(finding) { notice(finding.line) }
        executor.schedule(after: Self.pollNanoseconds) { [weak self] in self?.watch(on: executor, after: inputs, logged: found) }
    }

    private var statuses: [TLSStatus] { [clients?.status, nodes?.tlsStatus].compactMap { $0 } }

    /// Those that are logged when the files are loaded.
    private var loadingFindings: [SecurityFinding] {
        let refusals = [clients?.warning, nodes?.certificateWarning].compactMap { $0 }.map {
            SecurityFinding(
                kind: "tls_chain_refused",
                text: $0,
                advice: "Correct the files now, since open connections hide the fault until they close"
            )
        }
        return refusals
            + statuses.compactMap(\.reloadFailure).map {
                SecurityFinding(
                    kind: "tls_reload_failed",
                    text: "The node keeps its previous certificates: \($0)",
                    advice: "Correct the files before the next restart, and run 'tholos admin reloadssl'"
                )
            }
    }

    private var trustFindings: [SecurityFinding] {
        let now = clock.secondsSinceEpoch()
        let lists = statuses.flatMap { $0.credentials.revocationProblems(now: now) }.map {
            SecurityFinding(
                kind: "tls_revocation_list",
                text: "\($0)",
                advice: "Replace it with that CA's current list, in PEM format"
            )
        }
        guard let nodes = nodes?.tlsStatus?.credentials else { return lists }
        let clients = clients?.status.credentials
        let authority = clients.flatMap { Self.sharedAuthority($0, nodes) } ?? Self.broadAuthority(nodes)
        return [authority, clients.flatMap { Self.missingIntermediate($0, nodes) }].compactMap { $0 } + lists
    }

    private static func sharedAuthority(_ clients: TLSCredentials, _ nodes: TLSCredentials) -> SecurityFinding? {
        guard let (own, other) = clients.authority(admittedBy: nodes) else { return nil }
        let relation = own == other ? "is also" : "is under \(other)"
        return SecurityFinding(
            kind: "tls_authority_shared",
            text: "A client's certificate can pass for a node's, and so bypass the logins: \(own) in client_authority \(relation)"
                + " in internode_authority",
            advice: "Give the nodes a CA that signs nothing else, and keep only that CA in internode_authority"
        )
    }

    /// A root alone may have been made for this cluster. Beside the issuing CA, it is probably there only to complete the chain.
    private static func broadAuthority(_ nodes: TLSCredentials) -> SecurityFinding? {
        guard let (above, issuer, isIssuerTrusted) = nodes.authorityAboveIssuer else { return nil }
        return SecurityFinding(
            kind: "tls_authority_broad",
            text: "internode_authority has \(above), so a certificate from any CA under it can pass for a node's",
            advice: "Keep only the CAs that sign nodes' certificates in that file, such as \(issuer)",
            isNote: !isIssuerTrusted
        )
    }

    private static func missingIntermediate(_ clients: TLSCredentials, _ nodes: TLSCredentials) -> SecurityFinding? {
        clients.missingIntermediate(in: nodes).map {
            SecurityFinding(
                kind: "tls_chain_incomplete",
                text:
                    "client_certificate lacks the intermediate certificate \($0), so clients that trust only the root refuse this node",
                advice: "Append that certificate to the file",
                isNote: true
            )
        }
    }
}
