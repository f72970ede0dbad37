// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
internal import Environment
import Model
internal import Node
import Transport

/// Routes the requests of the web console: its files at `/console/`, and its data at `POST /console/api/NAME`.
///
/// This is the only part of the admin port that accepts an `Origin`, and only its own. Every route with data needs SELECT on
/// `ALL MBEANS`. Of the admin commands it runs only those that change nothing.
struct ConsoleGate: Sendable {
    private struct Login: Encodable {
        /// Both are nil while logins are off.
        let user: String?
        let token: String?
    }

    static let queryPath: String = api + "query"

    private static let root: String = "/console/"
    private static let api: String = root + "api/"
    private static let headers: [String: String] = [
        "content-security-policy":
            "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
            + "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
        "cross-origin-resource-policy": "same-origin", "referrer-policy": "same-origin", "cache-control": "no-store",
    ]

    private let service: AdminService
    private let queries: ConsoleQueries
    private let sessions: ConsoleSessions

    private var node: Node { service.context.node }

    init(service: AdminService, queries: ConsoleQueries) {
        self.service = service
        self.queries = queries
        sessions = ConsoleSessions(clock: service.context.node.environment.clock, random: service.context.node.environment.random)
    }

    static func serves(_ path: String) -> Bool { path == "/" || path == "/console" || path.hasPrefix(root) }

    /// Decides on a request whose `Host` has been checked.
    ///
    /// What needs no body is answered at once, as a refusal is, so that no body is read before a login.
    func screen(_ request: HTTPRequest) async -> HTTPServer.Verdict {
        switch await route(request) {
        case .refuse(let response): .refuse(Self.secured(response))
        case .accept(let answer): .accept { Self.secured(await answer($0)) }
        }
    }

    private func route(_ request: HTTPRequest) async -> HTTPServer.Verdict {
        if let origin = request.origin, !Self.isOwn(origin, host: request.host) {
            let text: String =
                "requests from other web pages are refused (Origin: \(AdminService.quoted(origin))); behind a proxy, pass on "
                + "the header Host (in nginx: proxy_set_header Host $http_host), and add that name to admin_host_names"
            return .refuse(refusal(request, 403, text))
        }
        guard request.path.hasPrefix(Self.api) else { return .refuse(Self.file(request)) }
        // No form can send this, and another origin's script only after a preflight, which is refused.
        guard request.method == "POST", request.contentType?.lowercased().hasPrefix("application/json") == true else {
            return .refuse(Self.failure(400, "\(Self.api) takes POST with the content type application/json"))
        }
        let name: String = String(request.path.dropFirst(Self.api.count))
        if name == "login" { return .refuse(await logIn(request)) }
        let token: String = request.authorization.flatMap { $0.hasPrefix("Bearer ") ? String($0.dropFirst(7)) : nil } ?? ""
        if name == "logout" {
            sessions.close(token)
            return .refuse(AdminService.response(Login(user: nil, token: nil)))
        }
        let requiresLogin: Bool = node.logins.initialPrincipal == .anonymous
        guard let principal = requiresLogin ? sessions.principal(of: token, in: node.schema) : .unrestricted else {
            return .refuse(refusal(request, 401, "there is no session, or it has ended; log in"))
        }
        if let denial = denial(of: principal, request) { return .refuse(denial) }
        let caller: Caller = Caller(principal, client: request.client)
        if request.path == Self.queryPath { return .accept { await queries.answer($0.body, for: caller) } }
        if name == "keyspaces" { return .accept { _ in AdminService.response(await KeyspaceList(node)) } }
        let path: String = "/v1/" + name
        guard case .look? = AdminService.command(at: path)?.effect else {
            return .refuse(Self.failure(404, "the console has no command \(AdminService.quoted(name))"))
        }
        return .accept {
            await service.answer(HTTPRequest(method: "POST", path: path, contentType: $0.contentType, body: $0.body), for: caller)
        }
    }

    private static func isOwn(_ origin: String, host: String?) -> Bool {
        guard let host = host?.lowercased() else { return false }
        return ["http://" + host, "https://" + host].contains(origin.lowercased())
    }

    private static func file(_ request: HTTPRequest) -> HTTPResponse {
        guard request.method == "GET" || request.method == "HEAD" else { return failure(400, "the console's files take GET") }
        guard request.path.hasPrefix(root) else {
            var response: HTTPResponse = HTTPResponse(status: 302, contentType: "text/plain", body: [])
            response.headers["location"] = "console/"
            return response
        }
        return ConsoleFiles.response(for: request.path == root ? "index.html" : String(request.path.dropFirst(root.count)))
            ?? failure(404, "there is nothing at \(AdminService.quoted(request.path)); the console is at \(root)")
    }

    /// Exchanges the credentials of HTTP Basic for a token.
    ///
    /// A 401 has no `WWW-Authenticate`, which would open the browser's dialog over the console's form.
    private func logIn(_ request: HTTPRequest) async -> HTTPResponse {
        guard node.logins.initialPrincipal == .anonymous else { return AdminService.response(Login(user: nil, token: nil)) }
        guard let (user, password) = AdminGate.credentials(in: request.authorization) else {
            return Self.failure(401, "this node requires a login")
        }
        let outcome: LoginService.Outcome = await completion { done in
            node.logins.logIn(user: user, password: password, client: request.client, port: .admin) { done($0) }
        }
        switch outcome {
        case .failure(let failure): return Self.failure(failure == .overloaded ? 503 : 401, failure.description)
        case .success(let principal):
            if let denial = denial(of: principal, request) { return denial }
            node.audit.record(AuditEvent(.login, user: principal.name, client: request.client, port: .admin, action: "login"))
            return AdminService.response(Login(user: principal.name, token: sessions.open(for: principal, in: node.schema)))
        }
    }

    private func denial(of principal: Principal, _ request: HTTPRequest) -> HTTPResponse? {
        do throws(AccessDenied) {
            try node.privileges(of: principal).require(.select, on: .adminPort)
            return nil
        } catch {
            return refusal(request, 403, "\(error.message); the console needs GRANT SELECT ON ALL MBEANS", user: principal.name)
        }
    }

    private func refusal(_ request: HTTPRequest, _ status: Int, _ text: String, user: String? = nil) -> HTTPResponse {
        node.audit.record(AuditEvent(.refusal, user: user, client: request.client, port: .admin, action: request.path, error: text))
        return Self.failure(status, text)
    }

    static func failure(_ status: Int, _ text: String) -> HTTPResponse {
        AdminService.response(AdminFailure(status == 503 ? .unavailable : .badRequest, text), status: status)
    }

    private static func secured(_ response: HTTPResponse) -> HTTPResponse {
        var response: HTTPResponse = response
        response.headers.merge(headers) { own, _ in own }
        return response
    }
}
