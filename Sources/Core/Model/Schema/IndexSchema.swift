// SPDX-License-Identifier: Apache-2.0

/// Which part of a column an index is on.
package enum IndexPart: UInt8, Sendable, CaseIterable {
    /// The value as it is.
    case whole = 0
    /// The keys of a map.
    case keys = 1
    /// The elements of a list or set, or the values of a map.
    case values = 2
    /// The entries of a map.
    case entries = 3
    /// A frozen collection as one value.
    case full = 4
}

/// A secondary index: on one column, or on a part of it.
package struct IndexSchema: Hashable, Sendable {
    /// Names the index in files. Never reused within a table, so that entries of an index that was
    /// dropped never show in another.
    package let id: UInt32
    /// The name, which is the index's alone in its keyspace.
    package let name: String
    /// The id of the column.
    package let column: UInt32
    /// Which part of it.
    package let part: IndexPart
    /// The class after `USING` as it was written; nil for an index without one, as Cassandra's
    /// first kind: it answers `=` and `CONTAINS` alone.
    package let implementation: String?
    /// What `WITH OPTIONS` gave.
    package let options: [String: String]
    /// What a `TermExtractor` makes the terms by; nil for an index of CQL. Opaque here.
    ///
    /// A change that gives other terms needs a new `id`. Such an index is on a regular column.
    package let definition: [UInt8]?

    package init(
        id: UInt32,
        name: String,
        column: UInt32,
        part: IndexPart,
        implementation: String? = nil,
        options: [String: String] = [:],
        definition: [UInt8]? = nil
    ) {
        self.id = id
        self.name = name
        self.column = column
        self.part = part
        self.implementation = implementation
        self.options = options
        self.definition = definition
    }

    /// Whether several indexes of this kind answer a query together, and ranges too.
    package var isAttached: Bool { implementation != nil && !isWordIndex }

    /// ScyllaDB's class of a word index on a column.
    package static let fulltextClass: String = "fulltext_index"
    /// Marks a word index that has a definition.
    package static let wordsOption: String = "words"
    /// What the name of a standby begins with. No statement can give such a name.
    package static let standbyPrefix: String = "$"

    /// Whether it is the hidden twin of a `fulltext_index` that is rebuilt: at first the new index, and later the old one.
    package var isStandby: Bool { definition == nil && name.hasPrefix(Self.standbyPrefix) }

    /// Whether both have one definition. A word index has all but the first byte, the version, of the index that it replaces.
    ///
    /// One of them may lack the 12 bytes at the end that name the libraries, which an index gets after an upgrade.
    package func isDefined(as other: IndexSchema) -> Bool {
        guard let definition, let theirs = other.definition else { return definition == other.definition && isWordIndex == other.isWordIndex }
        if let own = Self.searchDefinition(in: definition) { return own == Self.searchDefinition(in: theirs) }
        return [0, 12].contains(abs(definition.count - theirs.count))
            && zip(definition, theirs).dropFirst(isWordIndex || other.isWordIndex ? 1 : 0).allSatisfy { $0 == $1 }
    }

    /// The name, path and definition of a collection's search index, without its id, edition and version; nil for another index.
    private static func searchDefinition(in stored: [UInt8]) -> ArraySlice<UInt8>? {
        guard stored.first == 0x80 || stored.first == 0x85 else { return nil }
        // The marker and the length of a BSON document precede some strings, the id first, and then a subdocument.
        var (offset, start): (Int, Int?) = (5, nil)
        while offset < stored.count, let nameEnd = stored[offset...].firstIndex(of: 0), nameEnd + 4 < stored.count {
            let length: Int = stored[nameEnd + 1...nameEnd + 4].reversed().reduce(0) { $0 << 8 | Int($1) }
            guard stored[offset] == 0x02 else { return stored[(start ?? offset)...].prefix(nameEnd + 1 + length - (start ?? offset)) }
            offset = nameEnd + 5 + length
            start = start ?? offset
        }
        return nil
    }

    /// Whether it serves ranked searches, and no conditions (docs/internals/search.md).
    package var isWordIndex: Bool {
        guard definition == nil else { return options[Self.wordsOption] != nil }
        return implementation?.utf8.elementsEqual(Self.fulltextClass.utf8) { $0 == $1 || $0 | 0x20 == $1 } == true
    }
}

extension TableSchema {
    /// The indexes that statements see.
    package var declaredIndexes: [IndexSchema] { indexes.filter { !$0.isStandby } }

    /// The column that an index is on; nil if it was dropped.
    package func column(of index: IndexSchema) -> ColumnSchema? {
        columns.first { $0.id == index.column }
    }

    /// What an index is on, as CQL writes it: `v`, `keys(m)`. `quote` quotes a name that needs it.
    package func target(of index: IndexSchema, quote: (String) -> String) -> String {
        let name = column(of: index).map { quote($0.name) } ?? "?"
        switch index.part {
        case .whole: return name
        case .keys: return "keys(\(name))"
        case .values: return "values(\(name))"
        case .entries: return "entries(\(name))"
        case .full: return "full(\(name))"
        }
    }
}
