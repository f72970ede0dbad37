// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// The object of an INSERT JSON: what it has for each column.
struct JSONRow {
    /// By the column's name; of one that is there twice, the last.
    private let values: [String: JSONValue]

    /// Reads the object from a text. All that it names has to be in `columns`.
    init(_ text: [UInt8], columns: Set<String>) throws(CQLError) {
        let document: JSONValue
        do throws(JSONProblem) {
            document = try JSONValue.parse(text)
        } catch {
            throw .invalid("Could not decode JSON string as a map: \(error.reason) at byte \(error.offset + 1)."
                + " (String was: \(JSONValue.shown(text)))")
        }
        if case .null = document { throw .invalid("Got null for INSERT JSON values") }
        guard case .object(let entries) = document else {
            throw .invalid("Could not decode JSON string as a map: it is no object. (String was: \(JSONValue.shown(text)))")
        }
        var values: [String: JSONValue] = [:]
        for entry in entries {
            let column = Self.name(ofKey: entry.key)
            guard columns.contains(column) else {
                throw .invalid("JSON values map contains unrecognized column: \(column)")
            }
            values[column] = entry.value
        }
        self.values = values
    }

    /// Names are in small letters unless they are in quotes of their own.
    static func name(ofKey key: String) -> String {
        let scalars = key.unicodeScalars
        guard scalars.count >= 2, scalars.first == "\"", scalars.last == "\"" else { return key.lowercased() }
        return String(scalars.dropFirst().dropLast())
    }

    /// The value for a column; unset if the object doesn't name it and the column is to stay as it is then.
    func value(of column: JSONColumn) throws(CQLError) -> Evaluated {
        guard let value = values[column.name] else { return column.staysUnnamed ? .unset : .null }
        do throws(CQLError) {
            return try value.value(of: column.type).map { .bytes($0) } ?? .null
        } catch {
            throw .invalid("Error decoding JSON value for \(column.name): \(error.message)")
        }
    }
}

/// A column that an INSERT JSON writes.
struct JSONColumn: Sendable {
    let name: String
    let type: CQLType
    /// Whether it stays as it is if the object doesn't name it, and isn't deleted.
    let staysUnnamed: Bool
    /// All columns that the object may name.
    let all: Set<String>

    /// The value in the object that a request gives for a marker. The object is read when the first column asks for it.
    func value(ofMarker marker: Int, _ bindings: borrowing Bindings) throws(CQLError) -> Evaluated {
        let rows = bindings.jsonRows
        if let row = rows?.pointee[marker] { return try row.value(of: self) }
        let given = try Expression.marker(marker, .text).evaluate(bindings)
        if given.isUnset { throw .invalid("Invalid unset value for JSON text") }
        guard let text = given.array else { throw .invalid("Got null for INSERT JSON values") }
        let row = try JSONRow(text, columns: all)
        rows?.pointee[marker] = row
        return try row.value(of: self)
    }
}
