// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Bytes
internal import Cluster
internal import Environment
import Model
internal import Node
import Synchronization

/// The digests of the blocks that unfinished restores have loaded as files through this node, so that a second run can skip them.
///
/// Blocks that were written as rows are left out, since a crash may lose those. A lost or damaged digest only makes its block
/// come again, so the files are not synced and their errors are ignored (docs/internals/formats/tools.md).
final class LoadedBlocks: Sendable {
    /// The file that was written last.
    private final class Output: @unchecked Sendable {  // Owner: the lock of `output`.
        let target: String
        let file: any AppendableFile

        init(_ target: String, _ file: any AppendableFile) {
            self.target = target
            self.file = file
        }

        deinit { file.close() }
    }

    private static let digestSize: Int = 16

    private let node: Node
    private let output: Mutex<Output?> = Mutex(nil)

    private var folder: String { "\(node.options.dataDirectory)/restores" }

    init(_ node: Node) { self.node = node }

    /// Names a marked table in its present state. Loaded rows may be gone if it was truncated or altered, or has other nodes.
    func target(_ table: TableSchema) -> String {
        let nodes = node.coordinator?.view.nodes.filter { $0.state.ownsTokens }.map(\.id.description) ?? []
        let replication = node.schema.keyspaces[table.keyspace]?.replication.map { "\($0.key)=\($0.value)" } ?? []
        let placement = (nodes + replication).sorted().joined(separator: " ")
        return PackedMutations.digest(of: [UInt8].encoded(table.encode) + Array(placement.utf8)).digits
    }

    func add(_ digests: [UUID], to target: String) async {
        try? await node.readingFiles { [self] fileSystem in
            try output.withLock { output in
                // After a failed append, the next digests need a new file to be aligned.
                var current = output.take()
                if current?.target != target {
                    try fileSystem.createDirectoryDurably(folder)
                    let name = "\(target)-\(node.environment.random.next())-\(node.environment.clock.secondsSinceEpoch())"
                    current = Output(target, try fileSystem.create("\(folder)/\(name)"))
                }
                try digests.flatMap(\.bytes).withView { try current?.file.append($0) }
                output = current
            }
        }
    }

    /// The digests of those tables that have some, one after another, by target.
    ///
    /// They end with the grace period, after which nothing would show that someone has deleted their rows.
    func digests(of tables: [TableSchema]) async -> [String: [UInt8]] {
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        let horizons: [String: Int64] = Dictionary(tables.map { (target($0), $0.purging.graceHorizon(now: now)) }) { $1 }
        let found = try? await node.readingFiles { [self] fileSystem in
            var found: [String: [UInt8]] = [:]
            for name in try fileSystem.list(folder) {
                let time: Int64 = name.split(separator: "-").dropFirst(2).first.flatMap { Int64($0) } ?? now
                guard let horizon = horizons[Self.target(ofFile: name)], time > horizon else { continue }
                let bytes = try SmallFile(path: "\(folder)/\(name)", fileSystem: fileSystem).read(limit: 256 << 20) ?? []
                found[Self.target(ofFile: name), default: []] += bytes.dropLast(bytes.count % Self.digestSize)
            }
            return found
        }
        return found ?? [:]
    }

    /// Forgets the tables that no restore is filling. Call it before one is marked, since the same backup gives the same mark.
    func removeOutdated() async {
        let current = Set(node.schema.tables.filter { $0.options.extensions[TableSchema.restoreMark] != nil }.map(target))
        try? await node.readingFiles { [self] fileSystem in
            try output.withLock { output in
                output = nil
                for name in try fileSystem.list(folder) where !current.contains(Self.target(ofFile: name)) {
                    try fileSystem.remove("\(folder)/\(name)")
                }
                try fileSystem.syncDirectory(folder)
                if current.isEmpty { try fileSystem.removeDirectory(folder) }
            }
        }
    }

    private static func target(ofFile name: String) -> String { String(name.prefix { $0 != "-" }) }
}
