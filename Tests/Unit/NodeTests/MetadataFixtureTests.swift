// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Foundation
import Model
@testable import Node
import Testing

/// A metadata log of version 1 stays readable for good: without it all tables would be lost.
///
/// It was made by another program, which takes nothing from this one but what it says of its formats. It has every kind of
/// change, and a table in each form that tables are written in.
@Suite struct MetadataFixtureTests {
    private static let folder = "/node/metadata"

    private func open(_ files: MemoryFileSystem) throws -> MetadataLog {
        let environment = Environment(
            fileSystem: files,
            clock: ManualClock(),
            random: SeededRandom(seed: 3),
            background: ManualExecutor()
        )
        return try MetadataLog(environment: environment, folder: Self.folder, initial: Schema())
    }

    private func check(_ schema: Schema) throws {
        let tables = schema.tables.map { table in
            let columns = table.columns.map { "\($0.id) \($0.name) \($0.type)\($0.isDescending ? " DESC" : "")" }
            return "\(table.keyspace).\(table.name): " + columns.joined(separator: ", ")
        }
        #expect(
            tables == [
                "demo.a_plain: 1 k text, 2 c int DESC, 3 s text, 5 m map<text, int>, 4 v text",
                "demo.b_indexed: 1 k text, 2 c int DESC, 3 s text, 5 m map<text, int>, 4 v text",
                "demo.c_view: 1 k text, 2 c int DESC, 3 s text, 5 m map<text, int>, 4 v text",
                "demo.d_types: 1 k text, 2 c int DESC, 3 s text, 5 m map<text, int>, 10 u place, 4 v text, 11 w frozen<place>",
                "demo.e_compact: 1 k text, 4 v text",
            ]
        )
        #expect(schema.keyspaceNames == ["demo"])
        #expect(schema.keyspaces["demo"]?.types.keys.sorted() == ["place"])
        #expect(schema.keyspaces["demo"]?.replication["replication_factor"] == "1")
        let plain = try #require(schema.table("demo", "a_plain"))
        #expect(plain.id == Model.UUID(high: 0, low: 1) && plain.storageID == Model.UUID(high: 0, low: 11))
        #expect(plain.droppedColumns.map(\.name) == ["old"] && plain.nextColumnID == 7)
        #expect(plain.options.bloomFilterFPChance == 0.001 && plain.options.gcGraceSeconds == 3_600)
        #expect(plain.options.comment == "made by hand" && plain.options.compaction["scaling_parameters"] == "L4")
        let indexed = try #require(schema.table("demo", "b_indexed"))
        #expect(indexed.indexes.map(\.name) == ["by_v", "by_m"] && indexed.nextIndexID == 4)
        #expect(indexed.indexes.first?.options == ["case_sensitive": "false"])
        let conditions = [
            ViewCondition(column: 4, test: .isNotNull),
            ViewCondition(column: 2, test: .isIn, values: [ValueCoding.int32(5), ValueCoding.int32(7)]),
        ]
        let view = ViewDefinition(base: plain.id, hasAllColumns: true, conditions: conditions)
        #expect(schema.table("demo", "c_view")?.view == view)
        #expect(schema.table("demo", "d_types")?.column("u")?.type.fieldTypes == [.text, .int])
        #expect(schema.tables.filter(\.isCompact).map(\.name) == ["e_compact"])
    }

    @Test func aViewWithNegationsAndConditionsOnElementsHasSchemaFormat10() throws {
        let fixture = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("fixtures/schema-10")
        let table = try [UInt8](try Data(contentsOf: fixture)).withView { (view) throws(MalformedBytes) in
            var reader = ByteReader(view)
            return try TableSchema.decode(from: &reader)
        }
        let conditions = try #require(table.view?.conditions)
        #expect(conditions.map(\.test) == [.isNotIn, .contains, .notContains, .containsKey, .notContainsKey])
        #expect(conditions.map(\.column) == [0, 1, 1, 1, 1])
        #expect(conditions.map(\.values) == (1...5).map { [ValueCoding.int32($0)] })
        var writer = ByteWriter()
        table.encode(to: &writer)
        #expect(writer.array.prefix(2) == [10, 3])
    }

    @Test func itReadsAndIsWrittenAnewAsItWas() throws {
        let fixture = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("fixtures/metadata-1.log")
        let files = MemoryFileSystem()
        try files.setContents("\(Self.folder)/metadata-7.log", [UInt8](try Data(contentsOf: fixture)))
        let log = try open(files)
        #expect(log.hostID == Model.UUID(high: 8, low: 9))
        #expect(log.schema.version == Model.UUID(high: 7, low: 2))
        try check(log.schema)
        log.removeEarlierFiles()
        #expect(try files.list(Self.folder) == ["metadata-8.log"])
        try check(try open(files.crashClone(keepUnsynced: .none)).schema)
    }
}
