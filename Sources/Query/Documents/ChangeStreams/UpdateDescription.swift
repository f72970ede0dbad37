// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery

/// The field `updateDescription` of an event.
struct UpdateDescription {
    private var updated: DocumentBuilder = DocumentBuilder()
    private var removed: [Value] = []
    private var truncated: [Value] = []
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

    /// The description of an `UpdateDifference`. Run it under `compute`.
    static func of(_ difference: Document, isExpanded: Bool, _ service: DocumentService) throws(DocumentError) -> Document {
        var description = UpdateDescription(room: .max)
        try description.add(difference, in: Parent())
        return description.finish(isExpanded: isExpanded, service)
    }

    /// The description of a record that has only two versions of its document. Run it under `compute`.
    ///
    /// An array that has shrunk is given whole, since many consumers ignore `truncatedArrays`.
    static func between(
        _ old: Document,
        _ new: Document,
        isExpanded: Bool,
        _ service: DocumentService
    ) throws(DocumentError) -> Document {
        var description: UpdateDescription = UpdateDescription(room: min(4096 + 2 * (old.size + new.size), 1 << 20))
        try description.compare(old, new, in: Parent())
        if description.room < 0 {
            description = UpdateDescription(room: -1)
            try description.compare(old, new, in: Parent())
        }
        return description.finish(isExpanded: isExpanded, service)
    }

    private consuming func finish(isExpanded: Bool, _ service: DocumentService) -> Document {
        if room < 0 { service.note(.wholeFields) }
        if removed.count > 1 { service.note(.removedFields) }
        let fields: [(String, Value)] = [
            ("updatedFields", .document(updated.finish())), ("removedFields", .array(removed)),
            ("truncatedArrays", .array(truncated)), ("disambiguatedPaths", .document(ambiguous.finish())),
        ]
        return Document(fields.dropLast(isExpanded ? 0 : 1))
    }

    private mutating func add(_ difference: Document, in parent: Parent) throws(DocumentError) {
        for entry in difference {
            try charge(32 + parent.prefix.utf8.count / 16)
            let section = Unicode.Scalar(entry.nameBytes[0])
            let name = String(decoding: entry.nameBytes.dropFirst(1).buffer, as: UTF8.self)
            if section == "s", let inner = entry.container, let child = child(name, isArray: inner.first?.name == "a", of: parent) {
                try add(inner, in: child)
            } else if section == "l" {
                truncated.append(["field": .string(list(parent)), "newSize": entry.value])
            } else if section == "u", parent.isArray, let child = child(name, isArray: false, of: parent) {
                updated.append(list(child), valueOf: entry)
            } else {
                for field in entry.container ?? Document() {
                    try charge(32 + (parent.prefix.utf8.count + field.bytes.count) / 16)
                    guard let child = child(field, of: parent) else { continue }
                    if section == "d" { removed.append(.string(list(child))) } else { updated.append(list(child), valueOf: field) }
                }
            }
        }
    }

    /// Returns the path of a field that the description names, and lists it if it is ambiguous.
    private mutating func list(_ field: Parent) -> String {
        let path = String(decoding: field.prefix.utf8.dropLast(), as: UTF8.self)
        if field.isAmbiguous { ambiguous.append(path, .array(field.parts)) }
        return path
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
                updated.append(list(child), valueOf: field)
            }
        }
        for field in unmatched.isEmpty ? Document() : old where unmatched[field.nameBytes.array] != nil {
            guard let child = child(field, of: parent) else { continue }
            removed.append(.string(list(child)))
        }
    }

    private mutating func child(_ field: Field, of parent: Parent) -> Parent? {
        child(field.name, isArray: field.type == .array, of: parent)
    }

    /// Nil if there is no room for its path.
    private mutating func child(_ name: String, isArray: Bool, of parent: Parent) -> Parent? {
        room -= parent.prefix.utf8.count
        guard room >= 0 || parent.prefix.isEmpty else { return nil }
        let number: Int? = name.utf8.allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) } ? Int(name) : nil
        let looksLikeIndex: Bool = number != nil && !parent.isArray && !parent.prefix.isEmpty
        return Parent(
            prefix: parent.prefix + name + ".",
            parts: parent.parts + [parent.isArray ? .integer(number ?? 0) : .string(name)],
            isArray: isArray,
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
