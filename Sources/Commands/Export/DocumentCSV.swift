// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
internal import Model

/// Writes documents as CSV records, with a column for each dotted path.
package struct DocumentCSV {
    package private(set) var columns: [String]
    /// The columns as bytes, since `String` takes different spellings of an accented letter for equal.
    private var seen: Set<[UInt8]>
    private let csv: CSVWriter
    private var ambiguousColumns: Set<Int> = []

    package init(_ style: ExportStyle, columns: [String] = []) {
        self.columns = columns
        seen = Set(columns.map { Array($0.utf8) })
        csv = CSVWriter(style)
    }

    package var header: [UInt8] { csv.header(columns) }

    /// Appends a column for each field that has none yet.
    package mutating func addColumns(of document: Document, prefix: String = "") {
        for field in document {
            let path = prefix + field.name
            if case .document(let inner) = field.value, !inner.isEmpty {
                addColumns(of: inner, prefix: path + ".")
            } else if seen.insert(Array(path.utf8)).inserted {
                columns.append(path)
            }
        }
    }

    /// Warns once of each column that two fields of one document share, as in `{a: {b: 1}, "a.b": 2}`.
    package mutating func records(_ batch: ArraySlice<Document>, warn: (String) -> Void) -> [UInt8] {
        var out = ByteWriter()
        for document in batch {
            for (index, column) in columns.enumerated() {
                if index > 0 { out.append(csv.style.delimiter) }
                var isAmbiguous = false
                let value = Self.value(at: column[...], in: .document(document), isAmbiguous: &isAmbiguous)
                if isAmbiguous, ambiguousColumns.insert(index).inserted {
                    warn("a document has several fields with the path \(column), and that column holds only one; JSON keeps all")
                }
                guard case (var text, let content)? = value.flatMap(Self.cell) else {
                    csv.appendNull(to: &out)
                    continue
                }
                text.withUTF8 { csv.append(ByteView(UnsafeRawBufferPointer($0)), content, to: &out) }
            }
            out.append(0x0A)
        }
        return out.array
    }

    /// Follows a dotted path.
    ///
    /// A field's own name may contain dots.
    private static func value(at path: Substring, in parent: Value, isAmbiguous: inout Bool) -> Value? {
        func child(_ name: Substring) -> Value? {
            guard case .array(let values) = parent else { return parent.asDocument?[String(name)] }
            return Int(name).flatMap { values.indices.contains($0) ? values[$0] : nil }
        }
        var first = child(path)
        for dot in path.utf8.indices where path.utf8[dot] == UInt8(ascii: ".") {
            let rest = path[path.utf8.index(after: dot)...]
            guard let inner = child(path[..<dot]), let found = value(at: rest, in: inner, isAmbiguous: &isAmbiguous) else {
                continue
            }
            if first == nil { first = found } else { isAmbiguous = true }
        }
        return first
    }

    /// A value as mongoexport writes it in CSV, and what it is to a spreadsheet; nil for null.
    private static func cell(_ value: Value) -> (String, CSVWriter.Content)? {
        switch value {
        case .null: nil
        case .string(let text): (text, .text)
        case .int32, .int64: (ExtendedJSON.text(value), .number)
        case .double(let number): (number.description, .number)
        case .decimal(let number): (number.description, .number)
        case .objectID(let id): ("ObjectId(\(id))", .other)
        case .date(let milliseconds): (TimestampText.iso(milliseconds: milliseconds), .other)
        default: (ExtendedJSON.text(value), .other)
        }
    }
}
