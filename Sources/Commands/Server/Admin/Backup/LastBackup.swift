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
    private let node: Node
    private let fileName: String
    private let seconds: Mutex<Int64> = Mutex(0)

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
}

extension AdminContext {
    /// For `doctor`: the tables whose writes the follower does not save, if one has run through this node in the last day.
    var followerNotes: [String] {
        let tables = node.schema.tables.filter {
            $0.collection == nil && $0.view == nil && !$0.options.cdc && !$0.name.hasPrefix("$")
                && !Resource.systemKeyspaces.contains($0.keyspace)
        }
        guard followedBackup.age ?? .max < 86_400, !tables.isEmpty else { return [] }
        let last = lastBackup.time > 0 ? " (the last one is of \(NodeCommand.timeText(lastBackup.time * 1_000_000)))" : ""
        return [
            "These tables lack cdc = true, so backup --follow does not save their writes, and they can return only to a backup "
                + "that holds them\(last): \(tables.map(\.qualifiedName).joined(separator: ", "))"
        ]
    }
}
