// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import ToolSupport

/// The undos that have left their progress files beside the files of a comparison.
///
/// An undo makes rows differ again that a scan has repaired. So saved keys and states hold only for the undos that came before them.
struct PastUndos {
    /// Begins the line of each undo in a file of keys.
    static let word: String = "undone"

    private let tables: [UndoProgress.Table]

    var lines: [String] { Set(tables.map(\.time)).sorted().map { "\(Self.word) \($0)" } }

    init(_ migration: Migration) {
        let files = [migration.arguments.comparison.keys, migration.arguments.comparison.saveKeys].compactMap(\.self)
        let folders = Set([migration.command.undoFolder] + files.map { FilePath.parent(of: $0) ?? "." })
        tables = folders.flatMap { UndoProgress.all(in: $0, migration.environment.fileSystem) }.flatMap {
            $0.progress.tables.values
        }
    }

    func haveChanged(_ table: TableName, since keys: KeyFile) -> Bool {
        tables.contains { $0.name == table.description && !keys.undoTimes.contains($0.time) }
    }
}
