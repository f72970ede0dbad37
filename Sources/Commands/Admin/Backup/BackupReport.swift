// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Foundation
import Model
import Synchronization

/// What `backup`, `restore` and `verifybackup` print, also as `--json`.
struct BackupReport: Encodable {
    let folder: String
    let created: String
    let keyspaces: [String]
    let tables: [String]
    let views: [String]
    var roles: [String]
    let rows: Int
    let bytes: Int
    var milliseconds: Int = 0
    var warnings: [String]

    init(_ manifest: BackupManifest, _ saved: Schema, restoredAs renamed: Schema? = nil, folder: String) {
        let schema: Schema = renamed ?? saved
        let entries: [BackupManifest.Table] = saved.baseTables.compactMap { manifest.tables[BackupFolder.fileName(of: $0)] }
        self.folder = folder
        created = manifest.created
        keyspaces = schema.keyspaceNames
        tables = schema.baseTables.map(\.title)
        views = schema.tables.filter { $0.view != nil }.map(\.title)
        roles = schema.roles.all.map(\.name)
        warnings = manifest.warnings ?? ["the backup has format 1, which holds no users, roles or grants"]
        rows = entries.reduce(0) { $0 + $1.rows }
        bytes = entries.reduce(manifest.changes?.bytes ?? 0) { $0 + $1.data.bytes }
    }

    /// Prints the warnings, and one line of the form "VERB shop PREPOSITION FOLDER in 5 ms: …".
    func print(_ verb: String, _ preposition: String, asJSON: Bool, subject: String? = nil) throws {
        guard !asJSON else { return try Terminal.write(json: self) }
        var counts: [String] = [
            AnswerText.count(tables.count, "table"), AnswerText.count(views.count, "view"), AnswerText.count(rows, "row"),
            AnswerText.size(bytes),
        ]
        if !roles.isEmpty { counts.insert(AnswerText.count(roles.count, "role"), at: 2) }
        let subject: String = subject ?? (keyspaces.isEmpty ? "no keyspaces" : AnswerText.list(keyspaces))
        let summary: String = "\(verb) \(subject) \(preposition) \(folder) in \(milliseconds) ms: \(counts.joined(separator: ", "))"
        Terminal.write((warnings.map { "Warning: \($0)" } + [summary]).map { TerminalText.escaped($0) + "\n" }.joined())
    }
}

extension Terminal {
    static func write(json value: some Encodable) throws {
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        write(TerminalText.escaped(json: String(decoding: try encoder.encode(value), as: UTF8.self)) + "\n")
    }
}

/// The text of a progress line, which another task reads.
final class ProgressText: Sendable {
    private let text: Mutex<String?> = Mutex(nil)

    var value: String? {
        get { text.withLock { $0 } }
        set { text.withLock { $0 = newValue } }
    }
}
