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
    /// The parts of each path that has a name with a dot, or of digits.
    private var ambiguous: DocumentBuilder = DocumentBuilder()

    /// Where two containers are.
    private struct Parent {
        /// Empty, or ends in a dot.
        var prefix: String = ""
        var parts: [Value] = []
        var isArray: Bool = false
        var isAmbiguous: Bool = false
    }

    /// Run it under `compute`.
    static func between(_ old: Document, _ new: Document, isExpanded: Bool) throws(DocumentError) -> Document {
        var description: UpdateDescription = UpdateDescription(room: min(4096 + 2 * (old.size + new.size), 1 << 20))
        try description.compare(old, new, in: Parent())
        if description.room < 0 {
            description = UpdateDescription(room: -1)
            try description.compare(old, new, in: Parent())
        }
        let fields: [(String, Value)] = [
            ("updatedFields", .document(description.updated.finish())), ("removedFields", .array(description.removed)),
            ("truncatedArrays", []), ("disambiguatedPaths", .document(description.ambiguous.finish())),
        ]
        return Document(fields.dropLast(isExpanded ? 0 : 1))
    }

    private mutating func compare(_ old: Document, _ new: Document, in parent: Parent) throws(DocumentError) {
        try charge((old.size + new.size) / 16)
        var unmatched: [[UInt8]: Field] = [:]
        for field in old {
            try charge(32)
            unmatched[field.nameBytes.array] = field
        }
        for field in new {
            try charge(32)
            let before: Field? = unmatched.removeValue(forKey: field.nameBytes.array)
            guard before?.bytes.equals(field.bytes) != true, let child = child(field, of: parent) else { continue }
            if room >= 0, let from = before?.container, let to = field.container, before?.type == field.type,
                field.type == .array ? Self.isSmallEdit(from, to) : Self.hasPlainNames(from) && Self.hasPlainNames(to)
            {
                try compare(from, to, in: child)
            } else {
                updated.append(parent.prefix + field.name, valueOf: field)
                if child.isAmbiguous { ambiguous.append(parent.prefix + field.name, .array(child.parts)) }
            }
        }
        for field in unmatched.isEmpty ? Document() : old where unmatched[field.nameBytes.array] != nil {
            guard let child = child(field, of: parent) else { continue }
            removed.append(.string(parent.prefix + field.name))
            if child.isAmbiguous { ambiguous.append(parent.prefix + field.name, .array(child.parts)) }
        }
    }

    /// Nil if there is no room for its path.
    private mutating func child(_ field: Field, of parent: Parent) -> Parent? {
        room -= parent.prefix.utf8.count
        guard room >= 0 || parent.prefix.isEmpty else { return nil }
        let name: String = field.name
        let number: Int? = name.utf8.allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) } ? Int(name) : nil
        let looksLikeIndex: Bool = number != nil && !parent.isArray && !parent.prefix.isEmpty
        return Parent(
            prefix: parent.prefix + name + ".",
            parts: parent.parts + [parent.isArray ? .integer(number ?? 0) : .string(name)],
            isArray: field.type == .array,
            isAmbiguous: parent.isAmbiguous || looksLikeIndex || name.utf8.contains(UInt8(ascii: "."))
        )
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
