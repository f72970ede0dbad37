// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Node
import Storage
import Testing

@Suite struct AnalyzedIndexTests {
    private static let index: IndexSchema = IndexSchema(
        id: 1,
        name: "words",
        column: 1,
        part: .whole,
        implementation: "sai",
        options: [IndexSchema.analyzerOption: "standard"]
    )
    private static let table: TableSchema = TableSchema(
        id: UUID(high: 1, low: 1),
        keyspace: "k",
        name: "t",
        columns: [
            ColumnSchema(id: 0, name: "p", type: .int, kind: .partitionKey),
            ColumnSchema(id: 1, name: "v", type: .text, kind: .regular),
        ],
        nextColumnID: 2
    ).changing(indexes: [index], nextIndexID: 2)

    @Test func waitsUntilAllNodesAreUpgraded() {
        #expect(ClusterFeature.missing(for: [.putTable(Self.table)], at: .previous) == .analyzedIndexes)
    }

    @Test func aReplicaWithOtherLibrariesSendsAllRowsWithWords() throws {
        var terms: [[UInt8]] = IndexCondition(anyOf: [Array("tea".utf8)], index: 1, namesPartitions: false).terms
        let own: IndexCondition = IndexCondition(RowCondition(Self.index, terms: terms, ranges: []), Self.table)
        #expect(own.terms == terms && own.ranges.isEmpty)
        // The first term names the coordinator's libraries.
        terms[0][8] ^= 1
        let foreign: IndexCondition = IndexCondition(RowCondition(Self.index, terms: terms, ranges: []), Self.table)
        let range: KeyBounds = try #require(foreign.ranges.first)
        #expect(terms.allSatisfy { range.lower.lexicographicallyPrecedes($0) && $0.lexicographicallyPrecedes(range.upper) })
    }
}
