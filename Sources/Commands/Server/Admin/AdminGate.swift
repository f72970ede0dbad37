// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
import Foundation
import Model
internal import Node
import Transport

/// Checks the `Host`, the login and the permission of a request to the admin port, before its body is read.
struct AdminGate: Sendable {
    /// The largest body of a request that has only names and flags, in bytes.
    static let ordinaryBodyLimit: Int = 4 << 20

    let service: AdminService
    let hosts: HostCheck
    let console: ConsoleGate

    private var node: Node { service.context.node }

    func screen(_ request: HTTPRequest) async -> HTTPServer.Verdict {
        guard request.isFromTool || hosts.accepts(request.host) else {
            let host: String = AdminService.quoted(request.host ?? "")
            return refuse(
                request,
                403,
                "Host \(host) is not a name of this node; use its address, or add the name to admin_host_names"
            )
        }
        if ConsoleGate.serves(request.path) { return await console.screen(request) }
        // Before the login, so that a web page can neither guess passwords nor make the browser ask for one.
        if let origin = request.origin {
            return refuse(request, 403, "requests from web pages are refused (Origin: \(AdminService.quoted(origin)))")
        }
        if MonitoringRoutes.probePaths.contains(request.path) {
            // As a refusal, so that no body is read from a client that has not logged in.
            return .refuse(await MonitoringRoutes(context: service.context).answer(request))
        }
        var principal: Principal = node.logins.initialPrincipal
        if principal == .anonymous {
            guard let (user, password) = Self.credentials(in: request.authorization) else {
                return refuse(request, 401, "this node requires a login; send a user and password (HTTP Basic)")
            }
            let outcome: LoginService.Outcome = await completion { done in
                node.logins.logIn(user: user, password: password, client: request.client, port: .admin) { done($0) }
            }
            switch outcome {
            case .success(let found): principal = found
            case .failure(let failure): return .refuse(Self.response(failure == .overloaded ? 503 : 401, failure.description))
            }
        }
        let caller = Caller(principal, client: request.client)
        do throws(AccessDenied) {
            let command = AdminService.command(at: request.path)
            let privileges = node.privileges(of: principal)
            if command?.isBackupStep(for: privileges) != true {
                try privileges.require((command?.effect ?? .look).permission(for: AdminArguments()), on: .adminPort)
            }
        } catch {
            return refuse(request, 403, error.message, user: principal.name)
        }
        return .accept { await service.answer($0, for: caller) }
    }

    /// Whether a request may hold rows, schemas or a statement, and so be as large as the largest write.
    static func carriesData(path: String) -> Bool {
        guard let name = AdminService.command(at: path)?.description.name else { return path == ConsoleGate.queryPath }
        return BackupCommands.all.contains { $0.description.name == name }
    }

    /// The user and password of an `Authorization` header (RFC 7617).
    static func credentials(in header: String?) -> (user: String, password: String)? {
        let words: [Substring] = header?.split(separator: " ") ?? []
        guard words.count == 2, words[0].lowercased() == "basic", let bytes = Data(base64Encoded: String(words[1])),
            let colon = bytes.firstIndex(of: UInt8(ascii: ":"))
        else { return nil }
        // Python's requests sends Latin-1.
        func text(_ part: Data) -> String {
            String(validating: part, as: UTF8.self) ?? String(decoding: part.map(UInt16.init), as: UTF16.self)
        }
        return (text(bytes[..<colon]), text(bytes[(colon + 1)...]))
    }

    private func refuse(_ request: HTTPRequest, _ status: Int, _ text: String, user: String? = nil) -> HTTPServer.Verdict {
        let action: String = AdminService.command(at: request.path)?.description.name ?? request.path
        node.audit.record(AuditEvent(.refusal, user: user, client: request.client, port: .admin, action: action, error: text))
        return .refuse(Self.response(status, text))
    }

    private static func response(_ status: Int, _ text: String) -> HTTPResponse {
        var response: HTTPResponse = AdminService.response(
            AdminFailure(status == 503 ? .unavailable : .badRequest, text),
            status: status
        )
        if status == 401 { response.headers["www-authenticate"] = #"Basic realm="tholos", charset="UTF-8""# }
        return response
    }
}
