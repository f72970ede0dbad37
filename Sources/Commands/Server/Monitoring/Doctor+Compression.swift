// SPDX-License-Identifier: Apache-2.0

import Bytes
import CQL
import Model
internal import Node
import Storage
internal import TextFormat

extension Doctor {
    /// A smaller table is not worth a note.
    private static let notedSizeMin: Int = 16 << 20
    private static let surveyedTablesMax: Int = 20

    /// Names the large tables with Snappy, or LZ4 in other chunks than the default's, that would shrink much as columns.
    static func notesOfCompression(_ node: Node, _ state: NodeCondition) async -> [String] {
        let candidates: [NodeCondition.Table] = state.tables.filter { table in
            let (schema, codec) = (table.schema, CompressionSettings(table.schema.options.compression, level: nil).codec)
            return table.metrics.data.size >= notedSizeMin && [.lz4, .snappy].contains(codec) && schema.collection == nil
                && schema.keyspace != "system" && !schema.leavesCompressionOpen && !schema.asksForColumns
                && schema.options.compression["lz4_compressor_type"] == nil
        }
        var notes: [String] = []
        for table in candidates.sorted(by: { $0.metrics.data.size > $1.metrics.data.size }).prefix(surveyedTablesMax) {
            guard let ratio = await columnRatio(of: table.schema, on: node), ratio <= 0.6 else { continue }
            let (schema, size): (TableSchema, Int) = (table.schema, table.metrics.data.size)
            let statement: String =
                "ALTER \(schema.view == nil ? "TABLE" : "MATERIALIZED VIEW") \(SchemaText.qualifiedName(schema)) WITH compression ="
                + " {'class': 'LZ4Compressor'};"
            let command: String = ShellWords.cited("tholos admin compact", [schema.keyspace, schema.name])
            notes.append(
                "The rows of \(schema.qualifiedName) take \(Self.size(size)) here, and would take about"
                    + " \(Self.size(Int(Double(size) * ratio))) as columns. Run \(statement)"
                    + " Compactions then convert them, or \(command) at once"
            )
        }
        return notes
    }

    private static func columnRatio(of table: TableSchema, on node: Node) async -> Double? {
        var readers: [SSTableReader] = []
        for shard in node.shards {
            readers += [await shard.perform { $0.store.largestSSTable(of: table.storageID) }].compactMap(\.self)
        }
        guard let largest = readers.max(by: { $0.count < $1.count }) else { return nil }
        return try? await node.readingFiles { _ in ColumnSurvey(largest, of: table, blockCount: 16).columnRatio }
    }
}
