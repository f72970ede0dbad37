// SPDX-License-Identifier: Apache-2.0

package import BSON

/// `{"$regex": …, "$options": …}` is a regular expression in version 1 of Extended JSON, and a document in version 2.
package enum LegacyRegex {
    /// Makes them regular expressions where a filter or a pipeline cannot have the operator `$regex`.
    package static func restored(in value: Value) -> Value {
        if let elements = value.asArray { return .array(elements.map(restored)) }
        guard let document = value.asDocument else { return value }
        return .document(Document(document.map { ($0.name, restored(operand: $0.value, of: $0.name)) }))
    }

    /// Makes all of them regular expressions, for data.
    package static func converted(in document: Document) -> Document { Document(document.map { ($0.name, converted($0.value)) }) }

    private static func converted(_ value: Value) -> Value {
        if let elements = value.asArray { return .array(elements.map(converted)) }
        return regex(value) ?? value.asDocument.map { .document(converted(in: $0)) } ?? value
    }

    package static func occurs(in value: Value) -> Bool {
        regex(value) != nil || (value.asArray ?? value.asDocument?.map(\.value) ?? []).contains(where: occurs)
    }

    private static func restored(operand: Value, of name: String) -> Value {
        switch (name, operand) {
        case ("$literal", _): operand
        case ("$in", .array(let elements)), ("$nin", .array(let elements)), ("$all", .array(let elements)):
            .array(elements.map { regex($0) ?? restored(in: $0) })
        case (_, .document(let arguments)) where ["$regexMatch", "$regexFind", "$regexFindAll"].contains(name):
            .document(Document(arguments.map { ($0.name, regex($0.value) ?? restored(in: $0.value)) }))
        default: restored(in: operand)
        }
    }

    private static func regex(_ value: Value) -> Value? {
        guard let document = value.asDocument, let pattern = document["$regex"]?.asString,
            let options = document["$options"]?.asString, Array(document).count == 2, !(pattern + options).utf8.contains(0)
        else { return nil }
        return .regex(pattern: pattern, options: String(options.sorted()))
    }
}
