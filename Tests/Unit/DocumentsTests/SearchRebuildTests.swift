// SPDX-License-Identifier: Apache-2.0

import BSON
import Model
import Testing

@testable import Documents

/// The steps by which a search index of the first edition is replaced.
struct SearchRebuildTests {
    @Test func aFulltextIndexKeepsItsNameThroughEachStep() throws {
        let namespace: Namespace = try Namespace(database: "d", collection: "c")
        let columns: [ColumnSchema] = CollectionTables.collection(namespace, id: UUID(high: 1, low: 1), options: [:]).columns
        let old = IndexSchema(
            id: 1,
            name: "w",
            column: CollectionTables.documentColumn,
            part: .whole,
            implementation: "fulltext_index"
        )
        let table = TableSchema(id: UUID(high: 1, low: 1), keyspace: "d", name: "t", columns: columns, nextColumnID: 8)
            .changing(indexes: [old], nextIndexID: 2)

        let building: TableSchema = FulltextRebuild.advancing(table, built: [], dropsReplaced: true)
        #expect(building.declaredIndexes == [old] && building.indexes.map(\.id) == [1, 2])
        #expect(FulltextRebuild.advancing(building, built: [], dropsReplaced: true) === building)

        let swapped: TableSchema = FulltextRebuild.advancing(building, built: [2], dropsReplaced: true)
        #expect(swapped.index("w")?.id == 2 && swapped.indexes.count == 2 && swapped.declaredIndexes.count == 1)
        #expect(FulltextRebuild.advancing(swapped, built: [], dropsReplaced: false) === swapped)

        let done: TableSchema = FulltextRebuild.advancing(swapped, built: [], dropsReplaced: true)
        #expect(done.indexes == swapped.declaredIndexes && FulltextRebuild.advancing(done, built: [], dropsReplaced: true) === done)
    }

    @Test func anIndexAnswersUntilItsSuccessorIsBuiltAndThenLeaves() throws {
        let stored: Document = ["id": "1", "name": "default", "definition": ["mappings": ["dynamic": true]]]
        let old = IndexSchema(
            id: 2,
            name: "$2",
            column: CollectionTables.documentColumn,
            part: .whole,
            options: ["words": "1"],
            definition: [0x80] + stored.array
        )
        let empty = CollectionTables.collection(
            try Namespace(database: "d", collection: "c"),
            id: UUID(high: 1, low: 1),
            options: [:]
        )
        func answering(_ table: TableSchema) throws -> [UInt32] {
            try SearchIndex.all(of: table).flatMap { $0.parts(in: table) }.map(\.id)
        }

        let building = SearchRebuild.advancing(empty.changing(indexes: empty.indexes + [old], nextIndexID: 3), built: [], now: 0)
        #expect(building.indexes.last?.definition == [0x85] + stored.array)
        #expect(building.indexes.last?.options == ["words": "1", "$analysis": "2"])
        // A backup from before the rebuild is restored into the same index.
        #expect(building.indexes.last?.isDefined(as: old) == true)
        #expect(try answering(building) == [2])
        #expect(SearchRebuild.advancing(building, built: [], now: 5000) === building)

        let retired = SearchRebuild.advancing(building, built: [3], now: 5000)
        #expect(try answering(retired) == [3] && retired.indexes.contains(old))
        #expect(SearchRebuild.advancing(retired, built: [], now: 5599) === retired)

        let done = SearchRebuild.advancing(retired, built: [], now: 5600)
        #expect(done.indexes.map(\.id) == [1, 3] && done.options.extensions == empty.options.extensions)
        let restored = IndexSchema(
            id: 4,
            name: "$4",
            column: old.column,
            part: .whole,
            options: old.options,
            definition: old.definition
        )
        let merged = done.changing(indexes: done.indexes + [restored], nextIndexID: 5)
        #expect(try answering(merged) == [3] && SearchRebuild.advancing(merged, built: [3], now: 6000).indexes == done.indexes)
        for table in [building, retired, done] {
            let dropped = try #require(try SearchIndex.all(of: table).first).removed(from: table)
            #expect(dropped.indexes == empty.indexes && dropped.options.extensions == empty.options.extensions)
        }
    }
}
