// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
internal import Environment
import Foundation
import Model
internal import Node
import Transport

/// The admin port: `POST /v1/COMMAND` with a JSON object of arguments does a command and answers with
/// JSON; `GET /v1/` lists the commands.
///
/// `AdminGate` has checked who asks. Logins may be off, so a web
/// page that a browser on the same machine shows must not get through to it: what a browser sends
/// for a page says so (`Origin`), or can't have the content type of JSON.
package struct AdminService: Sendable {
    let context: AdminContext

    /// What every path begins with.
    private static let root = "/v1/"

    func answer(_ request: HTTPRequest, for caller: Caller) async -> HTTPResponse {
        if request.path == MonitoringRoutes.metricsPath { return await MonitoringRoutes(context: context).answer(request) }
        do {
            var (command, arguments) = try AdminService.find(request)
            arguments.principal = caller.principal
            guard let command else { return AdminService.response(list) }
            if let refusal = check(command, arguments, caller) {
                return AdminService.response(AdminFailure(.badRequest, refusal.message), status: 403)
            }
            if command.dataNeeds != nil { try requireCurrentRoles(for: command) }
            // Backups and restores encode gigabytes, which must not keep a core from the shards.
            let executor = command.isBackupOrRestore ? context.node.environment.computing : nil
            return try await withTaskExecutorPreference(executor) {
                AdminService.response(try await command.run(arguments, context))
            }
        } catch {
            let failure = AdminFailure(error)
            return AdminService.response(failure, status: AdminService.status(of: failure, request))
        }
    }

    /// A member that cannot store metadata may have missed a `DROP ROLE` or a `REVOKE`, so it must not show or write rows.
    private func requireCurrentRoles(for command: NodeCommand) throws(AdminFailure) {
        let node = context.node
        guard node.options.security.requiresLogin, node.member?.outage == .diskFailing, let fault = node.diskWatch.controlFault
        else { return }
        let advice = "run \(command.description.name) on another node, or fix this node's disk"
        throw AdminFailure(.unavailable, "this node's roles may be out of date, because \(fault); \(advice)")
    }

    /// Checks the permissions, now that the arguments are known, and writes the command or its refusal to the audit log.
    private func check(_ command: NodeCommand, _ arguments: AdminArguments, _ caller: Caller) -> AccessDenied? {
        let permission: Permissions = command.effect.permission(for: arguments)
        var refusal: AccessDenied?
        do throws(AccessDenied) {
            let privileges: Privileges = context.node.privileges(of: caller.principal)
            let isGranted = command.isBackupStep(for: privileges)
            if !isGranted { try privileges.require(permission, on: .adminPort) }
            if !isGranted, let needs = command.dataNeeds?(arguments) {
                for resource in needs.resources {
                    try privileges.require(needs.permissions, on: resource)
                    // A command that names single tables checks their masks itself.
                    if case .table = resource { continue }
                    // These commands show rows and keys as they are stored.
                    if needs.permissions.contains(.select) { try privileges.requireUnmask(in: resource, context.node.schema) }
                }
            }
        } catch {
            refusal = error
        }
        var event = AuditEvent(
            refusal == nil ? .adminCommand : .refusal,
            user: caller.principal.name,
            client: caller.client,
            port: .admin,
            action: command.description.name,
            resource: arguments.summary,
            error: refusal?.message
        )
        if permission == .select || [RestoreStep.SendRows.command, RestoreStep.SendPiece.command].contains(command.description.name) {
            event.isRepetitive = true
        }
        context.node.audit.record(event)
        return refusal
    }

    /// The command that a path names, if any.
    static func command(at path: String) -> NodeCommand? { NodeCommand.all.first { root + $0.description.name == path } }

    private var list: AdminCommandList { AdminCommandList(commands: NodeCommand.all.map(\.description)) }

    /// The command and its arguments; no command for the list of them.
    ///
    /// - Throws: why the request gets through to none.
    static func find(
        _ request: HTTPRequest
    ) throws(AdminFailure) -> (NodeCommand?, AdminArguments) {
        if let origin = request.origin {
            throw AdminFailure(
                .badRequest,
                "requests from web pages are refused (Origin: \(AdminService.quoted(origin)))"
            )
        }
        guard request.path.hasPrefix(AdminService.root) else {
            throw AdminFailure(
                .badRequest,
                "there is nothing at \(AdminService.quoted(request.path)); GET /v1/ lists the commands"
            )
        }
        let name = String(request.path.dropFirst(AdminService.root.count))
        if name.isEmpty {
            guard request.method == "GET" else {
                throw AdminFailure(.badRequest, "/v1/ takes GET; commands are at /v1/COMMAND")
            }
            return (nil, AdminArguments())
        }
        guard let command = command(at: request.path) else {
            let names = NodeCommand.all.map(\.description.name).joined(separator: ", ")
            throw AdminFailure(
                .badRequest,
                "there is no command \(AdminService.quoted(name)); there are: \(names)"
            )
        }
        guard request.method == "POST" else {
            throw AdminFailure(.badRequest, "\(name) takes POST, not \(AdminService.quoted(request.method))")
        }
        // Base64 and JSON would cost more than all else that a restore does with a byte. No page can send this type unasked.
        if request.contentType == "application/octet-stream", command.description.arguments.contains(where: { $0.name == "block" }) {
            let json = request.body.prefix { $0 != 10 }
            var arguments = try AdminArguments(Array(json), of: command.description)
            arguments.rawBlock = (request.body, min(json.count + 1, request.body.count))
            return (command, arguments)
        }
        guard request.contentType?.lowercased().hasPrefix("application/json") == true else {
            let found = request.contentType.map { AdminService.quoted($0) } ?? "none"
            throw AdminFailure(.badRequest, "the content type must be application/json; it is \(found)")
        }
        return (command, try AdminArguments(request.body, of: command.description))
    }

    /// A text of a request's as it may stand in a message.
    static func quoted(_ text: String) -> String {
        let printable = text.unicodeScalars.prefix(100).map { scalar in
            scalar.value < 32 || scalar.value == 127 ? "?" : Character(scalar)
        }
        return "\"" + String(printable) + "\""
    }

    private static func status(of failure: AdminFailure, _ request: HTTPRequest) -> Int {
        switch failure.kind {
        case .badRequest:
            if request.origin != nil { return 403 }
            return failure.error.hasPrefix("there is no command") ? 404 : 400
        case .failed: return failure.isForbidden ? 403 : 500
        case .unavailable: return 503
        }
    }

    static func response(_ answer: any Encodable, status: Int = 200) -> HTTPResponse {
        if let binary = answer as? BinaryAnswer {
            return HTTPResponse(status: status, contentType: "application/octet-stream", body: binary.bytes)
        }
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = .convertToSnakeCase
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        do {
            return HTTPResponse(status: status, body: Array(try encoder.encode(answer)) + [10])
        } catch {
            // A ratio that isn't a number, at worst.
            let text = #"{"error":"the response cannot be encoded as JSON","kind":"failed"}"# + "\n"
            return HTTPResponse(status: 500, body: Array(text.utf8))
        }
    }
}
