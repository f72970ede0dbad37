// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
internal import ControlPlane
import Model
internal import Node
import Storage

/// The steps by which the command sends a `SavedUnit` with whole files:
///
///     restorefiles ── restorepiece … ── restorerows with the session … ── restoreunit
///
/// After an answer with an obstacle, the command merges the unit's files and sends their rows, as it does for other tokens.
enum FileRestoreCommands {
    private typealias Argument = AdminCommandDescription.Argument

    static let unitArguments: [AdminCommandDescription.Argument] = [
        BackupCommands.table, BackupCommands.id, BackupCommands.replace, Argument("block", .text, "The encoded unit, in base64."),
    ]

    static let all: [NodeCommand] = [
        .restoreStep("restorefiles", "Begin or continue a unit of saved SSTables.", unitArguments) { try await begin($0, $1) },
        .restoreStep(
            "restorepiece",
            "Add some bytes to a whole SSTable of such a unit.",
            [
                BackupCommands.session, Argument("file", .text, "The file's index in the unit."),
                Argument("offset", .text, "The first byte."), Argument("block", .text, "The bytes, in base64."),
            ]
        ) { try await piece($0, $1) },
        .restoreStep("restoreunit", "Check such a unit, and give it to its replicas.", [BackupCommands.session]) {
            try await finish($0, $1)
        },
    ]

    /// Whether a caller may send whole files. Their postings are checked only for their form, so others send rows.
    static func takesFiles(_ arguments: AdminArguments, _ node: Node) -> Bool {
        node.privileges(of: arguments.principal).isSuperuser && node.proxy.isEnabled(.unitLoads)
    }

    private static func check(_ arguments: AdminArguments, _ node: Node) throws {
        guard takesFiles(arguments, node) else {
            throw AdminFailure(.failed, "whole SSTables need a superuser and feature level 8; send their rows instead")
        }
    }

    /// Names a unit in the present state of its table: `TARGET DIGEST`.
    static func key(of unit: SavedUnit, _ translation: RowTranslation, _ context: AdminContext) -> String {
        "\(context.loadedBlocks.target(translation.target)) \(unit.digest.digits)"
    }

    /// Runs `body` unless the unit is being loaded already, and notes the unit as loaded even if the command is gone by then.
    static func load(
        _ unit: SavedUnit,
        as key: String,
        _ context: AdminContext,
        _ body: @escaping @Sendable () async throws -> RestoreStep
    ) async throws -> RestoreStep {
        try await context.fileTransfers.loads.run(key) {
            let step = try await body()
            if step.obstacles == nil { await context.loadedBlocks.add([unit.digest], to: String(key.prefix { $0 != " " })) }
            return step
        }
    }

    private static func begin(_ arguments: AdminArguments, _ context: AdminContext) async throws -> UnitSession {
        try check(arguments, context.node)
        let unit = try arguments.savedUnit()
        let translation = try Restore.translation(arguments, on: context.node)
        let key = key(of: unit, translation, context)
        if let step = await context.fileTransfers.loads.result(of: key), step.obstacles == nil {
            return UnitSession(session: nil, received: [])
        }
        return context.fileTransfers.assemblies.begin(key, UnitAssembly(unit, translation, on: context.node))
    }

    private static func find(
        _ arguments: AdminArguments,
        _ context: AdminContext,
        ends: Bool = false
    ) throws -> (key: String, assembly: UnitAssembly) {
        try check(arguments, context.node)
        return try context.fileTransfers.assemblies.find(arguments.required("session"), ends: ends)
    }

    private static func step(
        of assembly: UnitAssembly,
        _ context: AdminContext,
        _ body: @escaping @Sendable () async throws -> Void
    ) async throws -> RestoreStep {
        let obstacle: String? = try await context.fileTransfers.run { try await assembly.loader.obstacle(in: body) }
        var step = RestoreStep()
        if let obstacle { step.obstacles = [assembly.translation.source.qualifiedName: obstacle] }
        return step
    }

    private static func piece(_ arguments: AdminArguments, _ context: AdminContext) async throws -> RestoreStep {
        let assembly = try find(arguments, context).assembly
        let index = try arguments.number("file", atMost: 1 << 30)
        let offset = try arguments.number("offset", atMost: 1 << 50)
        let block: (body: [UInt8], start: Int) = try arguments.rawBlock ?? (arguments.bytes("block"), 0)
        return try await step(of: assembly, context) {
            try assembly.append(block.body, from: block.start, toFile: index, at: offset)
        }
    }

    /// The part of `restorerows` with a session.
    static func add(_ rows: RestoreUnit, _ arguments: AdminArguments, _ context: AdminContext) async throws -> RestoreStep {
        let assembly = try find(arguments, context).assembly
        return try await step(of: assembly, context) {
            let staged = try await assembly.loader.stage(count: rows.blocks.count, size: rows.size, rows.mutations)
            if let staged { assembly.add([staged]) }
        }
    }

    private static func finish(_ arguments: AdminArguments, _ context: AdminContext) async throws -> RestoreStep {
        let (key, assembly) = try find(arguments, context, ends: true)
        return try await load(assembly.unit, as: key, context) {
            try await step(of: assembly, context) { try await assembly.load(context.fileTransfers) }
        }
    }
}

extension AdminArguments {
    func savedUnit() throws -> SavedUnit {
        let encoded = try bytes("block")
        do { return try SavedUnit(decoding: encoded) } catch { throw AdminFailure(.badRequest, "block: \(error)") }
    }
}
