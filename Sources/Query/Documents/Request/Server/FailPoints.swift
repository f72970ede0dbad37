// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import Environment
internal import Node
internal import Synchronization

/// MongoDB's fail points `failCommand` and `failGetMoreAfterCursorCheckout`, with which drivers and applications test their retries.
///
/// Only a node with `document_test_commands` has them. They act on the commands of its document port.
/// Our own tests also use `forcePlan`, which makes every query of the node take its plan with the number `data.plan`.
package final class FailPoints: Sendable {
    private enum Name: String, CaseIterable {
        case failCommand, failGetMoreAfterCursorCheckout
    }

    /// What a fail point does, and to which commands.
    private struct Fault {
        let commands: [Value]
        let application: String?
        let closesConnection: Bool
        /// In nanoseconds.
        let delay: UInt64
        let code: ErrorCode?
        let concernError: Document?
        /// Nil for those that MongoDB gives the code.
        let labels: [Value]?
        /// How many more commands pass, and how many fail after those.
        var counts: (skip: Int, times: Int)
    }

    static let command: Command = Command("configureFailPoint", needs: .manageNode, fields: ["mode", "data"], isAdminOnly: true) {
        (invocation) throws(DocumentError) in
        guard let points = invocation.runtime.failPoints else {
            throw DocumentError(.commandNotFound, "no such command: 'configureFailPoint'; it needs document_test_commands")
        }
        try points.configure(invocation)
        return Document()
    }

    /// In milliseconds.
    private static let delayMax: Int = 60_000
    /// The errors of a network, an election or a shutdown.
    private static let retryable: Set<ErrorCode> = [6, 7, 89, 91, 134, 189, 262, 9001, 10107, 11600, 11602, 13435, 13436]
    /// Those of a router whose routes are out of date, after which a change stream resumes too.
    private static let staleRoutes: Set<ErrorCode> = [63, 133, 150, 234, 13388]

    private let faults: Mutex<[Name: Fault]> = Mutex([:])
    private let plan: Mutex<Int?> = Mutex(nil)

    /// The number of the plan that queries must take, modulo the count of theirs.
    var forcedPlan: Int? { plan.withLock { $0 } }

    /// Calls `run` unless a fail point stops the command.
    func intercept(
        _ request: CommandRequest,
        connection: ConnectionState,
        on node: Node,
        run: () async -> Document,
        closeCursor: (Int64) -> Void
    ) async -> Document {
        guard let command = Command.byName[request.body.first?.name ?? ""], command !== Self.command,
            let (name, fault) = take(command, application: application(request, connection))
        else { return await run() }
        if fault.delay > 0 {
            await node.shards[0].executor.pause(nanoseconds: fault.delay)
        }
        guard !fault.closesConnection else { return Document() }
        var reply: Document
        if let code = fault.code {
            if name == .failGetMoreAfterCursorCheckout, case .int64(let id) = request.body["getMore"] {
                closeCursor(id)
            }
            reply = Document.joined(["ok": 0.0], DocumentError(code, "failed by the fail point \(name.rawValue)").fields)
        } else {
            reply = await run()
            guard let error = fault.concernError, reply["ok"] == 1.0, reply["writeConcernError"] == nil else { return reply }
            reply = Document.joined(reply, ["writeConcernError": .document(error)])
        }
        let labels: [Value] = fault.labels ?? Self.labels(of: fault, name, for: request.body)
        return labels.isEmpty ? reply : Document.joined(reply, ["errorLabels": .array(labels)])
    }

    /// A client gives its name only in the first command of a connection.
    private func application(_ request: CommandRequest, _ connection: ConnectionState) -> String? {
        connection.application.withLock { name in
            name = name ?? request.body["client"]?.asDocument?["application"]?.asDocument?["name"]?.asString
            return name
        }
    }

    private func take(_ command: Command, application: String?) -> (Name, Fault)? {
        faults.withLock { faults in
            for name in Name.allCases {
                guard var fault = faults[name], fault.counts.times > 0, (fault.application ?? application) == application,
                    command.names.contains(where: { fault.commands.contains(.string($0)) })
                else { continue }
                let isSkipped: Bool = fault.counts.skip > 0
                if isSkipped { fault.counts.skip -= 1 } else { fault.counts.times -= 1 }
                faults[name] = fault
                if !isSkipped { return (name, fault) }
            }
            return nil
        }
    }

    private static func labels(of fault: Fault, _ name: Name, for command: Document) -> [Value] {
        guard let code = fault.code ?? Self.code(fault.concernError?["code"]) else { return [] }
        let isRetryable: Bool = retryable.contains(code)
        guard name == .failCommand else { return isRetryable || staleRoutes.contains(code) ? ["ResumableChangeStreamError"] : [] }
        let isEnd: Bool = TransactionStep.Role(command: command.first?.name ?? "") == .ending
        let isInTransaction: Bool = command["autocommit"] != nil
        if isRetryable, isEnd || !isInTransaction { return command["txnNumber"] == nil ? [] : ["RetryableWriteError"] }
        // A node itself never gives LockTimeout or PreparedTransactionInProgress.
        let isTransient: Bool = isRetryable || code == 24 || code == 267 || DocumentError(code, "").allowsNewTransaction
        return isInTransaction && isTransient && fault.code != nil ? ["TransientTransactionError"] : []
    }

    private static func code(_ value: Value?) -> ErrorCode? {
        value?.asExactInt64.flatMap { Int32(exactly: $0) }.map(ErrorCode.init(integerLiteral:))
    }

    private func forcePlan(_ invocation: Invocation) throws(DocumentError) {
        let mode: Value = try invocation.arguments.require("mode", invocation.arguments.value("mode"))
        guard mode == "off" || mode == "alwaysOn" else {
            throw DocumentError(.badValue, "mode: expected off or alwaysOn, got \(ExtendedJSON.excerpt(mode))")
        }
        let data: Arguments = Arguments(try invocation.arguments.document("data") ?? Document(), of: "data")
        try data.allow(only: ["plan"])
        let number: Int? = mode == "off" ? nil : try data.require("plan", data.count("plan"))
        invocation.auditAsAdminCommand(on: "forcePlan")
        plan.withLock { $0 = number }
    }

    private func configure(_ invocation: Invocation) throws(DocumentError) {
        if invocation.subject == "forcePlan" { return try forcePlan(invocation) }
        guard let name = invocation.subject.asString.flatMap(Name.init) else {
            let known: String = Name.allCases.map(\.rawValue).joined(separator: " or ")
            throw DocumentError(.badValue, "configureFailPoint: expected \(known), got \(ExtendedJSON.excerpt(invocation.subject))")
        }
        let data: Arguments = Arguments(try invocation.arguments.document("data")?.detached ?? Document(), of: "data")
        let more: [String] = ["failCommands", "blockConnection", "blockTimeMS", "writeConcernError", "errorLabels", "appName"]
        try data.allow(only: Set(["errorCode", "closeConnection"] + (name == .failCommand ? more : [])))
        let delay: Int = try data.flag("blockConnection") == true ? data.require("blockTimeMS", data.count("blockTimeMS")) : 0
        guard delay <= Self.delayMax else {
            throw DocumentError(.badValue, "data.blockTimeMS must be at most \(Self.delayMax), got \(delay)")
        }
        let code: ErrorCode? = Self.code(data.value("errorCode"))
        if code == nil, let value = data.value("errorCode") { throw data.wrongType("errorCode", value, expected: "int") }
        let fault: Fault = Fault(
            commands: name == .failCommand ? try data.array("failCommands") ?? [] : ["getMore"],
            application: try data.string("appName"),
            closesConnection: try data.flag("closeConnection") == true,
            delay: UInt64(delay) * 1_000_000,
            code: code ?? (name == .failCommand ? nil : .internalError),
            concernError: try data.document("writeConcernError"),
            labels: try data.array("errorLabels"),
            counts: try Self.counts(invocation.arguments.require("mode", invocation.arguments.value("mode")))
        )
        invocation.auditAsAdminCommand(on: name.rawValue)
        faults.withLock { $0[name] = fault }
    }

    private static func counts(_ mode: Value) throws(DocumentError) -> (skip: Int, times: Int) {
        if mode == "off" || mode == "alwaysOn" { return (0, mode == "off" ? 0 : .max) }
        let fields: Arguments = Arguments(mode.asDocument ?? Document(), of: "mode")
        try fields.allow(only: ["skip", "times"])
        guard !fields.body.isEmpty else {
            throw DocumentError(.badValue, "mode: expected off, alwaysOn, {times} or {skip}, got \(ExtendedJSON.excerpt(mode))")
        }
        return try (fields.count("skip") ?? 0, fields.count("times") ?? .max)
    }
}
