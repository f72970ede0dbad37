// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A command's text with `?` for each literal: its name, and the field names, operators and paths of its query.
struct CommandShape {
    private static let fields: [String] = ["filter", "query", "pipeline", "key", "sort", "hint", "projection", "update"]
    /// The strings in these fields name collections, fields and indexes.
    private static let nameFields: Set<String> = ["key", "hint", "from", "localField", "foreignField", "$unionWith"]
    /// Every string in these fields is a user's value, even if it looks like a path.
    private static let dataFields: Set<String> = ["filter", "query", "update", "$match", "$literal", "$documents"]
    /// The most elements of an array, and statements of a write, that are looked at.
    private static let elementsMax: Int = 64

    let text: String

    init(_ invocation: Invocation) {
        var parts: [String] = [invocation.arguments.owner]
        for name in invocation.isShown ? Self.fields : [] where name != invocation.arguments.owner {
            if let value = invocation.arguments.value(name) { parts.append("\(name): \(Self.text(value, in: name))") }
        }
        for name in invocation.isShown ? ["updates", "deletes"] : [] {
            guard let statements = try? invocation.documents(name) else { continue }
            parts.append("\(name): \(Self.list(statements.prefix(Self.elementsMax).map { .document($0) }, isData: true))")
        }
        text = parts.joined(separator: " ")
    }

    private static func text(_ value: Value, in field: String = "", isData: Bool = false) -> String {
        let isData: Bool = isData || dataFields.contains(field)
        if let document = value.asDocument {
            return "{" + document.map { "\($0.name): \(text(start(of: $0), in: $0.name, isData: isData))" }.joined(separator: ", ")
                + "}"
        }
        if let elements = value.asArray { return list(Array(elements.prefix(elementsMax)), isData: isData) }
        guard !isData, let name = value.asString, name.hasPrefix("$") || nameFields.contains(field) else { return "?" }
        return name
    }

    /// The part of a value that its shape depends on. Decoded whole, a long array would take many times its bytes.
    private static func start(of field: Field) -> Value {
        guard field.type == .array, let elements = field.container else { return field.type == .binary ? .null : field.value }
        return .array(elements.prefix(elementsMax).map(start))
    }

    /// A run of elements with one shape counts as one, so that the length of a list makes no new shape.
    private static func list(_ elements: [Value], isData: Bool) -> String {
        var shapes: [String] = []
        for shape in elements.map({ text($0, isData: isData) }) where shape != shapes.last { shapes.append(shape) }
        return "[" + shapes.joined(separator: ", ") + "]"
    }
}
