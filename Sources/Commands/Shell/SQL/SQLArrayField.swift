// SPDX-License-Identifier: Apache-2.0

internal import BSON
import ShellLanguage

/// A collection's field that is an array or lies inside one, where SQL needs one value for each row.
///
/// It is an error if the field has no other known type, and otherwise a warning.
struct SQLArrayField: Error {
    let name: String
    /// The field itself, or one of its parents.
    let array: String

    /// Each place where an array would give the field several values, outermost first.
    static func candidates(for name: String) -> [SQLArrayField] {
        let path = name.split(separator: ".")
        return path.indices.map { SQLArrayField(name: name, array: path[...$0].joined(separator: ".")) }
    }

    /// Matches the documents that have the array.
    var filter: Value { [array: ["$type": "array"]] }

    func message(in source: SQLSource, consequence: String) -> String {
        let pipeline = DocumentText(width: .max).render([["$unwind": .string("$" + array)]])
        return "\(name) is \(name == array ? "an array" : "inside the array \(array)") in documents of \(source.name), "
            + "\(consequence). For one row per element, call aggregate(\(pipeline)) on the collection, "
            + "and add stages such as $match or $group"
    }
}
