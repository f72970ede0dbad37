// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Documents
internal import Model
internal import TextFormat

extension IndexSchema {
    /// The description of a collection's index, as in `listIndexes`. It follows a version byte.
    var specification: Document? {
        definition?.withView { $0.count > 1 ? try? Document(validating: Validator.lengthPrefixed($0.dropFirst(1))) : nil }
    }

    /// The name that its user knows it by.
    var title: String { isRecordIndex ? "insertion order" : specification?["name"]?.asString ?? name }
}

extension TableSchema {
    /// Whether it holds the values of a unique index, or the head of a capped collection.
    var holdsClaims: Bool { collection != nil && name.hasPrefix("$claims.") }

    func holdsClaims(of owner: TableSchema) -> Bool { name.hasPrefix("$claims.\(owner.id.digits).") }

    /// The name for reports. A table of claims is named after its collection, if that is among `tables`.
    func title(among tables: @autoclosure () -> [TableSchema]) -> String {
        guard holdsClaims else { return qualifiedName }
        for owner in tables() {
            guard let index = owner.indexes.first(where: { name == "$claims.\(owner.id.digits).\($0.id)" }) else { continue }
            return "\(owner.qualifiedName) (\(index.specification == nil ? "capped size" : "unique index \(index.title)"))"
        }
        return qualifiedName
    }
}

extension KeyText {
    /// The indexed values in the key of a claim; nil if they cannot be told, as after hashing.
    func claimedValues(_ key: Decoded) -> String? {
        guard let table, table.holdsClaims, var rest = key.partition.first?.value else { return nil }
        var texts: [String] = []
        while !rest.isEmpty {
            // A descending field has its bytes inverted.
            let found: [(value: Value, length: Int)] = [rest, rest.map { ~$0 }].compactMap { bytes in
                guard let length = bytes.withView({ OrderedKey.length(of: $0, descending: false) }) else { return nil }
                return DocumentID.value(ofKey: Array(bytes.prefix(length))).map { ($0, length) }
            }
            guard let first = found.first else { return nil }
            texts.append(ExtendedJSON.text(first.value))
            rest = Array(rest.dropFirst(first.length))
        }
        return texts.joined(separator: ", ")
    }
}
