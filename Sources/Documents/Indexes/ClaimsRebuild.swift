// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import DocumentQuery
package import Model
internal import Node

extension DocumentService {
    /// Creates the hidden tables that a collection lacks, and checks its documents against its unique indexes.
    ///
    /// A unique index that the documents violate is dropped, and the error says so.
    ///
    /// - Parameters:
    ///   - id: the collection's table id.
    ///   - all: also checks the indexes that were checked before, as is needed after a snapshot was restored.
    package func rebuildClaims(of id: UUID, all: Bool) async throws(DocumentError) {
        let schema = try await catalog.change { [catalog] schema in
            schema.table(id: id).map { Self.hiddenTables(for: $0, in: schema, all: all, catalog).map(SchemaEdit.putTable) } ?? []
        }
        guard let table = schema.table(id: id) else { return }
        let build = IndexBuild(collection: try Collection(table, in: schema), operation: Operation(self))
        var violations: [String] = []
        for index in build.collection.uniqueIndexes {
            do throws(DocumentError) {
                try await UniqueIndexBuild(index: index, collection: build.collection, operation: build.operation).run()
            } catch {
                guard error.code == .duplicateKey || error.code == .cannotIndexParallelArrays else { throw error }
                try await build.remove([index.schema.id])
                violations.append("the unique index \(ExtendedJSON.quoted(index.definition.name)) was dropped: \(error.message)")
            }
        }
        guard violations.isEmpty else {
            throw DocumentError(.duplicateKey, violations.joined(separator: "; ") + "; correct the documents and create it again")
        }
    }

    private static func hiddenTables(for table: TableSchema, in schema: Schema, all: Bool, _ catalog: Catalog) -> [TableSchema] {
        var tables: [TableSchema] = []
        if schema.table(table.keyspace, CollectionTables.receiptsName) == nil {
            tables.append(CollectionTables.receipts(of: table.keyspace, id: catalog.newID()))
        }
        for index in table.indexes where index.definition.flatMap(IndexDefinition.init(stored:))?.isUnique == true {
            guard let claims = schema.table(table.keyspace, CollectionTables.claimsName(of: table, index: index.id)) else {
                tables.append(CollectionTables.claims(of: table, index: index.id, id: catalog.newID()))
                continue
            }
            if all { tables.append(claims.changing(collection: CollectionTables.claimsDefinition(isComplete: false))) }
        }
        return tables
    }
}
