// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// How CQL sees the tables of the document layer: a collection is a read-only table `(id text PRIMARY KEY, doc text)`.
extension TableSchema {
    /// Whether it is one of the document layer's own tables, such as the claims of a unique index, or a dropped table that it keeps.
    package var isHiddenFromCQL: Bool { name.utf8.first == UInt8(ascii: "$") }

    /// The table as the schema tables list it; nil if it is hidden, or a view that CQL cannot read.
    var shownInCQL: TableSchema? {
        guard !isHiddenFromCQL, !isDocumentView else { return nil }
        guard collection != nil else { return self }
        let shown = columns.filter { $0.name == "id" || $0.name == "doc" }
        var options = options
        options.comment = "document collection, read-only in CQL"
        return changing(
            columns: shown.map { ColumnSchema(id: $0.id, name: $0.name, type: .text, kind: $0.kind, position: $0.position) },
            options: options,
            indexes: []
        )
    }

    /// What DESCRIBE says of a collection: a comment, so that the text of a whole schema can be run.
    var collectionDescription: String {
        let name = "\(CQLIdentifier.quotedIfNeeded(keyspace)).\(CQLIdentifier.quotedIfNeeded(name))"
        // A line break in the name would end the comment.
        let line = name.unicodeScalars.map { $0.properties.generalCategory == .control ? "?" : String($0) }.joined()
        if isDocumentView { return "-- \(line) is a view of documents. Only MongoDB clients can read it." }
        return "-- \(line) is a document collection. CQL can read it as (id text PRIMARY KEY, doc text)."
    }

    /// Refuses to change a collection or its documents, which would bypass its validator, unique indexes and Paxos.
    func refuseIfCollection() throws(CQLError) {
        if collection == nil, isHiddenFromCQL { throw .missing(table: name, of: keyspace) }
        guard collection != nil else { return }
        try refuseIfDocumentView()
        throw .invalid("\(keyspace).\(name) is a document collection: CQL can only SELECT from it; change it with a MongoDB client")
    }

    /// CQL does not run pipelines, and the view's own table is empty.
    func refuseIfDocumentView() throws(CQLError) {
        if isDocumentView { throw .invalid("\(keyspace).\(name) is a view of documents: use a MongoDB client") }
    }
}
