// SPDX-License-Identifier: Apache-2.0

package import Environment

/// What a snapshot records of the writes around its time (docs/internals/formats/tools.md).
package struct SnapshotMarks: Sendable {
    static let busyFileName: String = "busy"
    static let lastCommitFileName: String = "last-commit.txt"

    /// Whether the table was written to while its shards flushed, so that the files may hold a write without an earlier one.
    package let isBusy: Bool
    /// When the node last took part in a transaction on the table, in microseconds since 1970; `.max` if one was under way.
    ///
    /// It is nil if there was none, or if all nodes took their snapshots between the same two transactions.
    package var lastCommit: Int64?

    package init(isBusy: Bool = false) { self.isBusy = isBusy }

    package init(in folder: String, _ fileSystem: any FileSystem) throws(FileError) {
        isBusy = try fileSystem.kind(FilePath.join(folder, Self.busyFileName)) != nil
        let file: SmallFile = SmallFile(path: FilePath.join(folder, Self.lastCommitFileName), fileSystem: fileSystem)
        lastCommit = try file.read().map { Int64(String(decoding: $0, as: UTF8.self)) ?? .max }
    }

    /// Whether the files may not show a state that the table had.
    package var isInexact: Bool { isBusy || lastCommit == .max }
}

/// The times of snapshots that belong together: those of several tables, or of several nodes. Nodes send it to each other as JSON.
package struct SnapshotSpan: Codable, Sendable {
    private var firstCut: Int64 = .max - 1
    private var lastCommit: Int64 = .min

    init(cut: Int64, marks: SnapshotMarks) {
        firstCut = cut
        lastCommit = marks.lastCommit ?? .min
    }

    package init(_ spans: some Sequence<SnapshotSpan>) {
        for span in spans { (firstCut, lastCommit) = (min(firstCut, span.firstCut), max(lastCommit, span.lastCommit)) }
    }

    /// Whether they may hold a part of a transaction.
    package var isTorn: Bool { lastCommit > firstCut }

    /// Says so if they may.
    package var warnings: [String] {
        isTorn ? ["the snapshot may hold a part of a transaction, since some were committing while it was taken"] : []
    }
}
