// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery

/// The field `updateDescription` of an event: the difference between two versions of a document.
///
/// An array that has shrunk is given whole, since many consumers ignore `truncatedArrays`.
struct UpdateDescription {
    private var updated: DocumentBuilder = DocumentBuilder()
    private var removed: [Value] = []
    /// The bytes that the paths of nested fields may still take; long names would make them far larger than the document.
    private var room: Int

    /// Run it under `compute`.
    static func between(_ old: Document, _ new: Document) throws(DocumentError) -> Document {
        var description: UpdateDescription = UpdateDescription(room: min(4096 + 2 * (old.size + new.size), 1 << 20))
        try description.compare(old, new, prefix: "")
        if description.room < 0 {
            description = UpdateDescription(room: -1)
            try description.compare(old, new, prefix: "")
        }
        return [
            "updatedFields": .document(description.updated.finish()), "removedFields": .array(description.removed),
            "truncatedArrays": [],
        ]
    }

    private mutating func compare(_ old: Document, _ new: Document, prefix: String) throws(DocumentError) {
        try charge((old.size + new.size) / 16)
        var unmatched: [[UInt8]: Field] = [:]
        for field in old {
            try charge(32)
            unmatched[field.nameBytes.array] = field
        }
        for field in new {
            try charge(32)
            let before: Field? = unmatched.removeValue(forKey: field.nameBytes.array)
            guard before?.bytes.equals(field.bytes) != true, let path = path(of: field, after: prefix) else { continue }
            if room >= 0, let from = before?.container, let to = field.container, before?.type == field.type,
                field.type == .array ? Self.isSmallEdit(from, to) : Self.hasPlainNames(from) && Self.hasPlainNames(to)
            {
                try compare(from, to, prefix: path + ".")
            } else {
                updated.append(path, valueOf: field)
            }
        }
        for field in unmatched.isEmpty ? Document() : old where unmatched[field.nameBytes.array] != nil {
            if let path = path(of: field, after: prefix) { removed.append(.string(path)) }
        }
    }

    /// Nil if there is no room for it.
    private mutating func path(of field: Field, after prefix: String) -> String? {
        room -= prefix.utf8.count
        return room >= 0 || prefix.isEmpty ? prefix + field.name : nil
    }

    /// Whether elements were only appended, or a single one has changed: what `$push` and a positional update do.
    private static func isSmallEdit(_ old: Document, _ new: Document) -> Bool {
        let (oldCount, newCount): (Int, Int) = (old.count { _ in true }, new.count { _ in true })
        let changedCount: Int = zip(old, new).count { !$0.bytes.equals($1.bytes) }
        return oldCount == newCount ? changedCount == 1 : oldCount > 0 && oldCount < newCount && changedCount == 0
    }

    /// Whether a dotted path can name each of its fields.
    private static func hasPlainNames(_ document: Document) -> Bool {
        document.allSatisfy { $0.nameBytes.count > 0 && !$0.nameBytes.buffer.contains(UInt8(ascii: ".")) }
    }
}
