// SPDX-License-Identifier: Apache-2.0

import Access
import AdminProtocol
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

    private var file: SmallFile {
        SmallFile(path: "\(node.options.dataDirectory)/\(fileName)", fileSystem: node.environment.fileSystem)
    }

    /// In seconds since 1970; 0 if there was none, or the file is unreadable.
    var time: Int64 { seconds.withLock { $0 } }
    /// In seconds; nil if there was none.
    var age: Int64? { time > 0 ? max(node.environment.clock.secondsSinceEpoch() - time, 0) : nil }

    init(_ node: Node, fileName: String) {
        self.node = node
        self.fileName = fileName
        let text: String = String(decoding: (try? file.read(limit: 32)) ?? [], as: UTF8.self)
        seconds.withLock { $0 = Int64(text.dropLast()) ?? 0 }
    }

    func record(age: Int64) throws(AdminFailure) {
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        do {
            try seconds.withLock { seconds in
                // A time in the future comes from a clock that was wrong.
                seconds = max(seconds <= now ? seconds : 0, now - age)
                try file.write(Array("\(seconds)\n".utf8))
            }
        } catch {
            throw AdminFailure(.failed, "\(error)")
        }
    }

    /// Adds a backup to those that the data folder has served, and returns them. A copy of the folder lacks the later ones.
    func remember(_ id: String) throws(AdminFailure) -> [String] {
        let list = SmallFile(path: "\(node.options.dataDirectory)/backup-ids", fileSystem: node.environment.fileSystem)
        do {
            return try seconds.withLock { _ in
                let known = String(decoding: (try? list.read(limit: 1 << 20)) ?? [], as: UTF8.self).split(separator: "\n")
                let ids = known.suffix(Self.idsMax - 1).map(String.init) + [id]
                try list.write(Array(ids.joined(separator: "\n").utf8))
                return ids
            }
        } catch {
            throw AdminFailure(.failed, "\(error)")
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
