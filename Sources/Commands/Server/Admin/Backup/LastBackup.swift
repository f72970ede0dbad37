// SPDX-License-Identifier: Apache-2.0

import Access
internal import Environment
import Model
internal import Node
import Synchronization

/// The time that the last backup through this node stands for.
///
/// A file in the data folder keeps it across restarts.
final class LastBackup: Sendable {
    private static let idsMax: Int = 4096

    private let node: Node
    private let fileName: String
    private let seconds: Mutex<Int64> = Mutex(0)
    /// What a follower has said about each table that it does not cover.
    private let notes: Mutex<[String: String]> = Mutex([:])

    private func file(_ name: String) -> SmallFile {
        SmallFile(path: "\(node.options.dataDirectory)/\(name)", fileSystem: node.environment.fileSystem)
    }

    /// In seconds since 1970; 0 if there was none, or the file is unreadable.
    var time: Int64 { seconds.withLock { $0 } }
    /// In seconds; nil if there was none.
    var age: Int64? { time > 0 ? max(node.environment.clock.secondsSinceEpoch() - time, 0) : nil }

    init(_ node: Node, fileName: String) {
        self.node = node
        self.fileName = fileName
        let text: String = String(decoding: (try? file(fileName).read(limit: 32)) ?? [], as: UTF8.self)
        seconds.withLock { $0 = Int64(text.dropLast()) ?? 0 }
    }

    func record(age: Int64) throws {
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        try seconds.withLock { seconds in
            // A time in the future comes from a clock that was wrong.
            seconds = max(seconds <= now ? seconds : 0, now - age)
            try file(fileName).write(Array("\(seconds)\n".utf8))
        }
    }

    /// Adds a backup to those that the data folder has served, and returns them. A copy of the folder lacks the later ones.
    func remember(_ id: String) throws -> [String] {
        try seconds.withLock { _ in
            let known = String(decoding: (try? file("backup-ids").read()) ?? [], as: UTF8.self).split(separator: "\n")
            let ids = known.suffix(Self.idsMax - 1).map(String.init) + [id]
            try file("backup-ids").write(Array(ids.joined(separator: "\n").utf8))
            return ids
        }
    }

    /// Keeps a follower's sentences about the tables of its keyspaces, or of all.
    func keep(_ sentences: [String], about keyspaces: [String]) {
        let byTable = Dictionary(sentences.map { (String($0.prefix { $0 != " " }), String($0.unicodeScalars.prefix(300))) }) { $1 }
        for table in node.schema.unfollowed where keyspaces.isEmpty || keyspaces.contains(table.keyspace) {
            notes.withLock { $0[table.qualifiedName] = byTable[table.qualifiedName] }
        }
    }

    /// For `doctor`: the tables whose writes the follower does not save, if one has run through this node in the last day.
    var uncovered: [String] {
        guard age ?? .max < 86_400 else { return [] }
        return node.schema.unfollowed.filter { !Resource.systemKeyspaces.contains($0.keyspace) }.map(\.qualifiedName).map { name in
            "backup --follow: "
                + (notes.withLock { $0[name] } ?? "\(name) lacks cdc = true, and can return only to a backup that holds it")
        }
    }
}
