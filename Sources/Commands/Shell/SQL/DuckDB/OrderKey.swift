// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Parquet

/// Gives a type CQL's order in DuckDB, which would order a UUID by its bytes and an address as text.
///
/// Each value becomes a record of its `OrderedEncoding` and itself, so every sort, window and comparison follows the encoding.
/// The constants that meet such a record become records too, and functions get the value back. Where that misses something,
/// the types do not match, and DuckDB refuses the query instead of misreading it.
struct OrderKey {
    static let types: [CQLType] = [.timeuuid, .uuid, .inet]
    private static let keyField: String = "cql_order"
    private static let valueField: String = "cql_value"
    /// The tokens around a string that make it a UUID.
    private static let casts: [([String], [String])] = [
        ([], [":", ":", "uuid"]), (["uuid"], []), (["cast", "("], ["as", "uuid", ")"]),
    ]

    let type: CQLType
    let flow: ValueFlow

    static func recordType(for type: CQLType) -> ParquetType {
        .record([.init(keyField, .scalar(.blob)), .init(valueField, .scalar(type == .inet ? .text : .uuid))])
    }

    /// The SQL for the value in a record.
    static func value(in record: String) -> String { "(\(record)).\(valueField)" }

    /// Whether the answer depends on the order, or on an address that has several spellings.
    var isNeeded: Bool {
        flow.isOrdered
            || type == .inet && flow.constants.values.contains { (try? type.parse(text: $0))?.withView(type.display) ?? $0 != $0 }
    }

    /// Makes the changes that the query needs for the records. Nil if there are none that keep its meaning.
    ///
    /// - Parameter original: the text to which the offsets of `flow` refer.
    func rewrite(_ query: QueryText, parsedAs original: QueryText) -> QueryText? {
        guard flow.isExact else { return nil }
        var query = query
        func spelled(_ range: Range<Int>) -> [String] {
            original.tokens[range.clamped(to: original.tokens.indices)].map(\.text.foldingCase)
        }
        for (offset, text) in flow.constants {
            var index = original.index(at: offset)
            if spelled(index..<index + 1) == ["uuid"] { index += 1 }
            guard index < original.tokens.count, original.tokens[index].kind == .string, let record = record(text) else {
                return nil
            }
            query.tokens[index].text = record
            for (before, after) in Self.casts {
                let range = index - before.count..<index + 1 + after.count
                guard spelled(range) == before + spelled(index..<index + 1) + after else { continue }
                for cast in range where cast != index { query.tokens[cast].text = "" }
            }
        }
        for offset in flow.operands {
            let first = original.index(at: offset)
            guard let last = original.endOfOperand(at: first) else { return nil }
            query.tokens[first].text = "(" + query.tokens[first].text
            query.tokens[last].text += ").\(Self.valueField)"
        }
        return query
    }

    private func record(_ text: String) -> String? {
        guard let bytes = try? type.parse(text: text), !bytes.isEmpty else { return nil }
        var key = ByteWriter()
        bytes.withView { OrderedEncoding.append($0, type: type, descending: false, to: &key) }
        let value = CQLIdentifier.stringLiteral(bytes.withView(type.display)) + (type == .inet ? "" : "::UUID")
        return " struct_pack(\(Self.keyField) := from_hex('\(TextDigits.hexadecimal(key.array))'), \(Self.valueField) := \(value))"
    }
}

extension QueryText {
    /// The last token of the qualified name or the call that begins here.
    fileprivate func endOfOperand(at first: Int) -> Int? {
        var last = first
        while last + 2 < tokens.count, tokens[last + 1].text == "." { last += 2 }
        guard last + 1 < tokens.count, tokens[last + 1].text == "(" else { return last < tokens.count ? last : nil }
        var depth = 0
        return tokens[(last + 1)...].firstIndex { token in
            depth += token.text == "(" ? 1 : token.text == ")" ? -1 : 0
            return depth == 0
        }
    }
}
