// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A table's option `extensions`, in which the import keeps its notes. docs/internals/formats/tools.md lists them.
struct TableExtensions {
    enum Note: String {
        case key = "tholos.import.key"
        case recipe = "tholos.import.recipe"
        case guessed = "tholos.import.guessed"
        case append = "tholos.import.append"
        case overtaken = "tholos.import.overtaken"
    }

    private var entries: [String: [UInt8]] = [:]

    var isEmpty: Bool { entries.isEmpty }

    /// - Parameter map: the value in `system_schema.tables`.
    init(map: [UInt8]? = nil) {
        map?.withView { view in
            guard var reader = try? ElementReader(map: view) else { return }
            while !reader.isAtEnd, let key = try? reader.next(), let value = try? reader.next() {
                entries[String(cql: key)] = value.array
            }
        }
        // It is shown there, but is an option of its own.
        entries[PartitionRateLimit.optionName] = nil
    }

    subscript(note: Note) -> String? {
        get { entries[note.rawValue].map { String(decoding: $0, as: UTF8.self) } }
        set { entries[note.rawValue] = newValue.map { Array($0.utf8) } }
    }

    /// The option as CQL sets it, which replaces all entries.
    var property: String {
        let texts = entries.map { "\(CQLIdentifier.stringLiteral($0.key)): \($0.value.withView(CQLType.hex))" }
        return "extensions = {\(texts.sorted().joined(separator: ", "))}"
    }

    /// The table options that record these entries and the key's origin.
    ///
    /// - Parameter others: those of an earlier table, whose entries stay unless they are notes of the import.
    func properties(
        with origin: KeyOrigin,
        after comment: String = "",
        beside others: TableExtensions = TableExtensions()
    ) -> String {
        var all = self
        all[.key] = origin.text
        all.entries.merge(others.entries.filter { Note(rawValue: $0.key) == nil }) { own, _ in own }
        return "\(origin.property(after: comment)) AND \(all.property)"
    }
}
