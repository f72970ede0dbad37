// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Cluster
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// The postings of a field that a vector search index declares as a `filter` (docs/internals/formats/documents.md).
///
/// They are those of an ordinary index on the field. Only `$vectorSearch` reads them, and all search indexes of a collection share them.
struct SearchFilter {
    /// Further fields get none, and their searches start from the vectors.
    static let countMax: Int = 32
    /// The multikey field that stands for a document whose postings were left out. The index has only field 0.
    static let omission: UInt32 = 1 << 1

    let path: String
    let definition: IndexDefinition

    /// Nil if an index on the path could refuse a document, which a search index must not, or if `_id_` serves it.
    private init?(path: String) {
        let specification: Document = ["key": .document(Document([(path, .int32(1))])), "name": .string("$filter.\(path)")]
        guard let definition = Work.unmetered({ try? IndexDefinition(specification: specification) }), !definition.isID,
            !definition.mayRefuse(size: 0)
        else { return nil }
        (self.path, self.definition) = (path, definition)
    }

    /// Nil for the definition of another kind of index.
    init?(stored: [UInt8]?) {
        guard let stored, stored.first == IndexSchema.searchFilterMarker else { return nil }
        self.init(path: String(decoding: stored.dropFirst(), as: UTF8.self))
    }

    private var stored: [UInt8] { [IndexSchema.searchFilterMarker] + path.utf8 }

    /// Those that a table has for some paths.
    static func indexes(of paths: Set<String>, in table: TableSchema) -> [Collection.Index] {
        guard !paths.isEmpty else { return [] }
        return table.indexes.compactMap { schema in
            guard let filter = SearchFilter(stored: schema.definition), paths.contains(filter.path) else { return nil }
            // A query goes on without a pending index if a replica has not built it.
            return Collection.Index(schema: schema, definition: filter.definition, claims: nil, isPending: true)
        }
    }

    /// The table with just the postings that its search indexes need; `table` itself if it has those.
    static func fitting(_ table: TableSchema, on node: Node) -> TableSchema {
        guard node.proxy.isEnabled(.searchFilters), table.indexes.contains(where: { table.isVectorIndex($0) || $0.isSearchFilter }),
            let searches = Work.unmetered({ try? SearchIndex.all(of: table) })
        else { return table }
        var wanted: [[UInt8]] = []
        for path in searches.flatMap({ $0.filterPaths.sorted() }) where wanted.count < countMax {
            if let stored = SearchFilter(path: path)?.stored, !wanted.contains(stored) { wanted.append(stored) }
        }
        let kept: [IndexSchema] = table.indexes.filter { !$0.isSearchFilter || wanted.contains($0.definition ?? []) }
        let lacking: [[UInt8]] = wanted.filter { stored in !kept.contains { $0.definition == stored } }
        guard kept.count < table.indexes.count || !lacking.isEmpty else { return table }
        let added: [IndexSchema] = zip(lacking, table.nextIndexID...).map { stored, id in
            IndexSchema(id: id, name: "$\(id)", column: CollectionTables.documentColumn, part: .whole, definition: stored)
        }
        return table.changing(indexes: kept + added, nextIndexID: table.nextIndexID + UInt32(added.count))
    }
}

extension Collection.Index {
    /// The multikey fields that say that it lacks some documents. Each scan verifies that there are none.
    var incompleteFields: UInt32 { schema.isSearchFilter ? SearchFilter.omission : 0 }
}

/// Gives the storage the terms of a `SearchFilter`. No write is refused for their size, so it leaves out those of a huge value.
struct SearchFilterExtractor: TermExtractor {
    /// The most bytes that the postings of one document could take.
    private static let sizeMax: Int = 8 << 20

    private let path: [String]
    private let ordinary: any TermExtractor

    init(_ filter: SearchFilter, _ ordinary: any TermExtractor) {
        (path, self.ordinary) = (filter.path.split(separator: ".").map(String.init), ordinary)
    }

    func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {
        guard !omits(cell) else { return terms.multikeyFields = SearchFilter.omission }
        ordinary.extract(cell: cell, partitionKey: partitionKey, into: &terms)
    }

    func forEachKey(of cell: ByteView, _ body: (ByteView) -> Void) -> UInt32 {
        omits(cell) ? SearchFilter.omission : ordinary.forEachKey(of: cell, body)
    }

    func isWholeKey(_ prefix: ByteView) -> Bool { ordinary.isWholeKey(prefix) }

    private func omits(_ cell: ByteView) -> Bool {
        let document: Document = Document(borrowing: RecordKey.split(cell).document)
        var field: Field? = path.first.flatMap { document.field($0) }
        for name in path.dropFirst() where field?.type == .document { field = field?.container?.field(name) }
        // An element takes at least 2 bytes. Its posting has the `_id` twice, which takes up to four times its size in a key.
        let postingSize: Int = 8 * (document.field("_id")?.bytes.count ?? 0) + 80
        return (field?.bytes.count ?? 0) / 2 * postingSize > Self.sizeMax
    }
}
