// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

/// The arguments of a call, read by position with errors that name the method.
struct Arguments {
    let method: String
    let values: [Value]

    /// Nil if the argument is missing, null or undefined.
    subscript(index: Int) -> Value? { index < values.count && !values[index].isNullish ? values[index] : nil }

    func mismatch(_ index: Int, expected: String) -> ShellError {
        let found = index < values.count ? String(DocumentText.line(values[index]).prefix(60)) : "nothing"
        return .usage("\(method): expected \(expected) as argument \(index + 1), got \(found)")
    }

    func limit(to count: Int) throws(ShellError) {
        guard values.count > count else { return }
        throw .usage("\(method) takes at most \(count) argument\(count == 1 ? "" : "s"), got \(values.count)")
    }

    func document(_ index: Int) throws(ShellError) -> Document {
        guard let document = self[index]?.asDocument else { throw mismatch(index, expected: "a document") }
        return document
    }

    /// An empty document if the argument is missing.
    func optionalDocument(_ index: Int) throws(ShellError) -> Document { self[index] == nil ? Document() : try document(index) }

    func documents(_ index: Int) throws(ShellError) -> [Document] {
        guard let array = self[index]?.asArray, !array.isEmpty, array.allSatisfy({ $0.type == .document }) else {
            throw mismatch(index, expected: "an array of one or more documents")
        }
        return array.compactMap(\.asDocument)
    }

    func string(_ index: Int) throws(ShellError) -> String {
        guard let text = self[index]?.asString else { throw mismatch(index, expected: "a string") }
        return text
    }

    /// A boolean or a number; false if the argument is missing.
    func flag(_ index: Int) throws(ShellError) -> Bool {
        guard let value = self[index] else { return false }
        guard value.type == .bool || value.isNumber else { throw mismatch(index, expected: "true or false") }
        return value.isTruthy
    }

    /// A whole number, which may be written as a string.
    func integer<Number: FixedWidthInteger>(_ index: Int, as type: Number.Type = Number.self) throws(ShellError) -> Number {
        let whole = self[index]?.asString.flatMap { Int64($0) } ?? self[index]?.asExactInt64
        guard let number = whole.flatMap(Number.init(exactly:)) else {
            throw mismatch(index, expected: "a whole number from \(Number.min) to \(Number.max)")
        }
        return number
    }
}

extension Document {
    /// The document with the fields of `other` replacing those of the same names, or added at the end.
    package func merging(_ other: Document) -> Document {
        var builder = DocumentBuilder()
        for field in self { builder.append(other.field(field.nameBytes) ?? field) }
        for field in other where self.field(field.nameBytes) == nil { builder.append(field) }
        return builder.finish()
    }

    func keeping(_ names: [String]) -> Document { Document(filter { names.contains($0.name) }.map { ($0.name, $0.value) }) }
    func removing(_ names: [String]) -> Document { Document(filter { !names.contains($0.name) }.map { ($0.name, $0.value) }) }
}
