// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import BackupData
import Bytes
internal import Cluster
internal import ControlPlane
import Model
internal import Node

/// The node's side of `tholos admin backup --files`.
enum FileBackupCommands {
    private typealias Argument = AdminCommandDescription.Argument

    private static let majority: Argument = Argument("majority", .flag, "Go on if a minority of the replicas is down.")

    static let all: [NodeCommand] = [
        .backupStep(
            "backupfiles",
            "Repair some of a table's tokens on one replica, and list its SSTables for a backup.",
            [
                Argument("table", .text, "The table's encoded schema, in base64. Without it, only check that files can be saved."),
                Argument("ranges", .texts, "The tokens that are not saved yet, each as FIRST..LAST."),
                majority,
            ]
        ) { try await files($0, $1) },
        .backupStep(
            "backupshares",
            "Divide a table's tokens among the replicas that backupfiles would choose one after another.",
            [BackupCommands.table, majority]
        ) { try shares($0, $1) },
        .backupStep(
            "backuppiece",
            "Return some bytes of an SSTable that backupfiles has listed. The answer is not JSON.",
            [
                Argument("host", .text, "The list's host."), Argument("session", .text, "The list's session."),
                Argument("file", .text, "The file's index in the list."), Argument("offset", .text, "The first byte."),
                Argument("count", .text, "The number of bytes."), Argument("end", .flag, "End the session instead."),
            ]
        ) { try await piece($0, $1) },
    ]

    static func check(_ arguments: AdminArguments, _ node: Node, option: String = "--files") throws {
        guard node.privileges(of: arguments.principal).isSuperuser else {
            let reason = "files hold overwritten values and dropped columns"
            throw AdminFailure(.failed, "\(option) needs a superuser, because \(reason); log in as one, or leave it out")
        }
        guard node.proxy.isEnabled(.transferUnits) else {
            let advice = "run 'tholos admin raisefeaturelevel' once all nodes are upgraded, or leave it out"
            throw AdminFailure(.failed, "\(option) needs feature level 8; \(advice)")
        }
    }

    private static func files(_ arguments: AdminArguments, _ context: AdminContext) async throws -> BackupFiles {
        let node = context.node
        try check(arguments, node)
        guard arguments.text("table") != nil else { return BackupFiles() }
        let table = try BackupCommands.unchangedTable(arguments.savedTable(), on: node)
        let files = try await list(ranges(arguments), of: table, acceptsMajority: arguments.flag("majority"), context)
        // The next `backuptime` must cover these rows, of which some may not be acknowledged yet.
        if table.collection != nil, TrackedKeyspace(table.keyspace, in: node.schema) != nil {
            node.clock.raise(to: files.latestTime)
        }
        return files
    }

    private static func shares(_ arguments: AdminArguments, _ context: AdminContext) throws -> BackupShares {
        try check(arguments, context.node)
        let table = try BackupCommands.unchangedTable(arguments.savedTable(), on: context.node)
        let acceptsMajority = arguments.flag("majority")
        var missing: [TokenRange] = [.all]
        var shares: [[ClosedRange<Int64>]] = []
        while !missing.isEmpty {
            let replica = try ReplicaFiles(choosingFor: missing, of: table, acceptsMajority: acceptsMajority, without: [], context)
            guard !replica.ranges.isEmpty else {
                throw AdminFailure(.failed, "some rows of \(table.qualifiedName) have no replica")
            }
            shares.append(replica.ranges)
            missing = TokenRange.subtract(missing, replica.ranges.map { TokenRange(values: $0) })
        }
        return BackupShares(shares: shares)
    }

    /// Goes on without the replicas that have a damaged file or a full disk, as long as a majority remains.
    private static func list(
        _ tokens: [TokenRange],
        of table: TableSchema,
        acceptsMajority: Bool,
        _ context: AdminContext
    ) async throws -> BackupFiles {
        var failing: Set<NodeID> = []
        var replica = try ReplicaFiles(choosingFor: tokens, of: table, acceptsMajority: acceptsMajority, without: [], context)
        while true {
            do {
                if replica.host == context.node.hostID.description { return try await replica.list(context) }
                let outcome = try await ClusterSnapshots.run(.list(replica), on: replica.host, at: replica.address, context)
                guard let listed = outcome.listed else { throw AdminFailure(.failed, "node \(replica.address) sent no list") }
                return listed
            } catch {
                let reason = AdminFailure(error).error
                let blamed = failingNodes(after: reason, context.node).subtracting(failing)
                failing.formUnion(blamed)
                guard acceptsMajority, !blamed.isEmpty,
                    let next = try? ReplicaFiles(choosingFor: tokens, of: table, acceptsMajority: true, without: failing, context)
                else { throw AdminFailure(.unavailable, "cannot list the files of \(table.qualifiedName): \(reason)") }
                replica = next
            }
        }
    }

    /// A repair reports only a sentence, which quotes each replica that has refused (`Coordinator.sentence`).
    private static func failingNodes(after reason: String, _ node: Node) -> Set<NodeID> {
        guard let member = node.member else { return [] }
        let failing = member.coordinator.view.nodes.filter {
            reason.contains(" \($0.address) says: ") || member.diskOutage(of: $0.id) != nil
        }
        return Set(failing.map(\.id))
    }

    private static func ranges(_ arguments: AdminArguments) throws -> [TokenRange] {
        var ranges: [TokenRange] = []
        for text in arguments.texts("ranges") {
            let ends = text.split(separator: ".").map { Int64($0) }
            guard ends.count == 2, let first = ends[0], let last = ends[1], first <= last,
                ranges.last.map({ $0.last.value < first }) != false
            else { throw AdminFailure(.badRequest, "ranges: expected ascending FIRST..LAST, got \(AdminService.quoted(text))") }
            ranges.append(TokenRange(values: first...last))
        }
        return ranges.isEmpty ? [.all] : ranges
    }

    private static func piece(_ arguments: AdminArguments, _ context: AdminContext) async throws -> BinaryAnswer {
        try check(arguments, context.node)
        guard let host = arguments.text("host").flatMap({ UUID($0) }),
            let session = arguments.text("session").flatMap({ UInt64($0) })
        else { throw AdminFailure(.badRequest, "expected the host and session of an answer to backupfiles") }
        let index = try arguments.number("file", atMost: 1 << 30)
        let offset = try arguments.number("offset", atMost: 1 << 60)
        let end = try offset + arguments.number("count", atMost: BackupFiles.pieceSize)
        do {
            if arguments.flag("end") {
                try await context.fileExport.end(session, on: host)
                return BinaryAnswer(bytes: [])
            }
            return BinaryAnswer(bytes: try await context.fileExport.read(offset..<end, ofFile: index, in: session, on: host))
        } catch {
            throw AdminFailure(.unavailable, "cannot read an SSTable of the node \(host): \(error)")
        }
    }
}
