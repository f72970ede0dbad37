// SPDX-License-Identifier: Apache-2.0

/// One condition of a column's `CHECK`.
package struct ColumnConstraint: Hashable, Sendable {
    package enum Kind: String, Sendable {
        case notNull = "not_null"
        /// A comparison of the value itself.
        case scalar
        case length
        case octetLength = "octet_length"
        case json, regexp
    }

    package let kind: Kind
    /// The operator as CQL writes it; empty if the kind has none.
    package let sign: String
    /// A value of the column's type, an `int` for a length, or the text of a pattern.
    package let operand: [UInt8]

    package init(_ kind: Kind, sign: String = "", operand: [UInt8] = []) {
        (self.kind, self.sign, self.operand) = (kind, sign, operand)
    }
}

/// The constraints of a table by column id, as the stored option `constraints` (docs/internals/formats/node.md).
extension [UInt32: [ColumnConstraint]] {
    var stored: [String: String] {
        let entries: [(String, String)] = map { column, constraints in
            let texts: [String] = constraints.map {
                ([$0.kind.rawValue, $0.sign] + $0.operand.map { String($0) }).joined(separator: " ")
            }
            return (String(column), texts.joined(separator: ","))
        }
        return [String: String](uniqueKeysWithValues: entries)
    }

    /// Nil if an entry is malformed, or of a kind that this release cannot check.
    init?(stored: [String: String]) {
        self = [:]
        for (column, texts) in stored {
            for text in texts.split(separator: ",") {
                let words: [Substring] = text.split(separator: " ", omittingEmptySubsequences: false)
                let operand: [UInt8] = words.dropFirst(2).compactMap { UInt8($0) }
                guard let id = UInt32(column), words.count == operand.count + 2,
                    let kind = ColumnConstraint.Kind(rawValue: String(words[0]))
                else { return nil }
                self[id, default: []].append(ColumnConstraint(kind, sign: String(words[1]), operand: operand))
            }
        }
    }
}
