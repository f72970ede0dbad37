// SPDX-License-Identifier: Apache-2.0

import Bytes
@testable import CQL
import Environment
import Model
import Storage
import Testing

/// What drivers, shells and tools read of a node and its schema.
@Suite("System tables")
struct SystemTablesTests {
    private let context = SystemContext(
        clusterName: "Rotunda",
        hostID: UUID(high: 7, low: 8),
        rpcAddress: [10, 0, 0, 1],
        rpcPort: 9999
    )

    @Test("system.local describes the node")
    func local() throws {
        let schema = try script().schema
        let rows = try read("system", "local", schema)
        #expect(rows.count == 1)
        let row = try #require(rows.first)
        #expect(row["key"] == "local")
        #expect(row["bootstrapped"] == "COMPLETED")
        #expect(row["cluster_name"] == "Rotunda")
        #expect(row["data_center"] == "datacenter1")
        #expect(row["rack"] == "rack1")
        #expect(row["release_version"] == SystemContext.releaseVersion)
        #expect(row["cql_version"] == "3.4.7")
        #expect(row["native_protocol_version"] == "5")
        #expect(row["partitioner"] == "org.apache.cassandra.dht.Murmur3Partitioner")
        #expect(row["host_id"] == UUID(high: 7, low: 8).description)
        #expect(row["rpc_address"] == "10.0.0.1")
        #expect(row["rpc_port"] == "9999")
        #expect(row["schema_version"] == schema.version.description)
        let tokens = try #require(row["tokens"]).split(separator: " ")
        #expect(tokens.count == 16)
        #expect(Set(tokens.compactMap { Int64($0) }).count == 16)
    }

    @Test("DESCRIBE CLUSTER names classes without their packages")
    func cluster() throws {
        let answer = try TestProcessor().execute("DESCRIBE CLUSTER")
        #expect(answer.contains("Murmur3Partitioner"))
        #expect(answer.contains("GossipingPropertyFileSnitch"))
        #expect(!answer.contains("org.apache"))
    }

    @Test("DESCRIBE CLUSTER tells who has the ranges of the keyspace in use")
    func ranges() throws {
        let answer = try TestProcessor.make([]).execute("DESCRIBE CLUSTER")
        for token in context.tokens { #expect(answer.contains("\(token)")) }
        #expect(answer.split(separator: "/127.0.0.1:7000").count == context.tokens.count + 1)
    }

    @Test("system.local tells of each TRUNCATE")
    func truncated() throws {
        let processor = try TestProcessor()
        for statement in [
            "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE k.t (a int PRIMARY KEY)",
        ] { #expect(processor.execute(statement) == "") }
        let tables = "system_schema.tables WHERE keyspace_name = 'k' AND table_name = 't'"
        let id = processor.execute("SELECT id FROM \(tables)").dropLast()
        let query = "SELECT truncated_at[\(id)] FROM system.local"
        var found = [processor.execute(query)]
        for _ in 0..<2 {
            #expect(processor.execute("TRUNCATE k.t") == "")
            found.append(processor.execute(query))
        }
        #expect(found[0] == "null\n")
        #expect(found[1].hasPrefix("0x"))
        #expect(found[2].hasPrefix("0x") && found[2] != found[1])
    }

    @Test("system.compaction_history tells how many rows were in how many SSTables")
    func compactionHistory() throws {
        let processor = try TestProcessor(shardCount: 1)
        let options = "compaction = {'class': 'SizeTieredCompactionStrategy', 'enabled': 'false'}"
        for statement in [
            "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE k.t (a int PRIMARY KEY, b int) WITH \(options)", "INSERT INTO k.t (a, b) VALUES (1, 1)",
            "INSERT INTO k.t (a, b) VALUES (2, 1)",
        ] { #expect(processor.execute(statement) == "") }
        processor.flush()
        #expect(processor.execute("INSERT INTO k.t (a, b) VALUES (1, 2)") == "")
        processor.flush()
        let columns = "columnfamily_name, rows_merged, compaction_properties"
        let query = "SELECT \(columns) FROM system.compaction_history WHERE keyspace_name = 'k' ALLOW FILTERING"
        #expect(processor.execute(query) == "")
        processor.compact()
        #expect(processor.execute(query) == "'t'|{1: 1, 2: 1}|{'compaction_type': 'compaction'}\n")
        // Tools tell by the id when it began.
        let times = "SELECT to_unix_timestamp(id) FROM system.compaction_history WHERE keyspace_name = 'k' ALLOW FILTERING"
        #expect(processor.execute(times).hasPrefix("17000"))
    }

    private let tasks = BackgroundTasks()
    private let clock = ManualClock()

    @Test("what runs in the background is in system_views")
    func backgroundTasks() throws {
        let id = TimeUUID.make(microseconds: 1, clockAndNode: 2)
        tasks.begin(
            BackgroundTask(
                id: id,
                kind: .compaction,
                keyspace: "shop",
                table: "orders",
                shard: 1,
                sstables: 4,
                directory: "/data/shop/orders",
                total: 1_000,
                predictedSize: 900,
                startedAt: clock.monotonicNanoseconds()
            )
        )
        clock.advance(nanoseconds: 2_000_000_000)
        tasks.advance(id, to: 250)
        var admission = WriteAdmission(shard: 1)
        admission.delay = 3_000_000
        admission.reason = "many SSTables wait to be compacted"
        admission.pressure = 0.75
        admission.delayedWrites = 9
        tasks.note(admission)
        let schema = try script().schema
        let row = try #require(try read("system_views", "sstable_tasks", schema).first)
        #expect(row["keyspace_name"] == "shop")
        #expect(row["table_name"] == "orders")
        #expect(row["task_id"] == id.description)
        #expect(row["kind"] == "compaction")
        #expect(row["completion_ratio"] == "0.25")
        #expect(row["progress"] == "250")
        #expect(row["total"] == "1000")
        #expect(row["unit"] == "bytes")
        #expect(row["sstables"] == "4")
        #expect(row["target_directory"] == "/data/shop/orders")
        #expect(row["bytes_per_second"] == "125")
        #expect(row["seconds_left"] == "6")
        #expect(row["predicted_bytes"] == "900")
        let writes = try #require(try read("system_views", "write_admission", schema).first)
        #expect(writes["delay_micros"] == "3000")
        #expect(writes["reason"] == "many SSTables wait to be compacted")
        #expect(writes["delayed_writes"] == "9")
        tasks.end(id)
        #expect(try read("system_views", "sstable_tasks", schema).isEmpty)
    }

    @Test("every system table can be read, and what there isn't is empty")
    func empties() throws {
        let schema = try script().schema
        let filled: Set<String> = [
            "system.local", "system_schema.keyspaces", "system_schema.tables",
            "system_schema.columns", "system_schema.dropped_columns",
            "system_virtual_schema.keyspaces", "system_virtual_schema.tables",
            "system_virtual_schema.columns", "system_views.schema_comments",
        ]
        #expect(!SystemSchema.schema.tables.isEmpty)
        for table in SystemSchema.schema.tables {
            #expect(SystemSchema.isVirtual(table))
            let name = "\(table.keyspace).\(table.name)"
            let rows = try read(table.keyspace, table.name, schema)
            #expect(rows.isEmpty != filled.contains(name), "\(name)")
        }
        let stored = try #require(schema.table("shop", "orders"))
        #expect(!SystemSchema.isVirtual(stored))
        #expect(SystemTables(context: context, tasks: tasks, clock: clock).memtable(for: stored, schema: schema) == nil)
    }

    /// In the words of the driver for Go.
    @Test("ScyllaDB's drivers find the table that they look for, without rows")
    func tablesOfScyllaDB() throws {
        let processor = try TestProcessor()
        let query = "SELECT * FROM system_schema.scylla_tables WHERE keyspace_name = 'system'"
        #expect(processor.execute(query + " USING TIMEOUT 60000ms") == "")
    }

    @Test("system_views.quarantined_blocks lists what is damaged, each place once")
    func quarantinedBlocks() throws {
        let quarantine = Quarantine(clock: ManualClock(microsecondsSinceEpoch: 86_400_000_000))
        let error = CorruptionError(
            path: "/data/shop/order-lines-0011/0000000007.sst",
            offset: 4096,
            length: 100,
            expected: "checksum 1",
            found: "2",
            keys: KeySpan(first: [1], last: [2, 3])
        )
        for _ in 0..<2 { quarantine.note(error, fileNumber: 7) }
        let tables = SystemTables(
            context: context,
            tasks: tasks,
            clock: clock,
            damages: quarantine.damages
        )
        let rows = try read("system_views", "quarantined_blocks", Schema(), tables)
        #expect(
            rows == [
                [
                    "keyspace_name": "shop", "table_name": "order-lines",
                    "file": "/data/shop/order-lines-0011/0000000007.sst", "block_offset": "4096",
                    "block_length": "100", "first_key": "0x01", "last_key": "0x0203",
                    "reason": "expected checksum 1, found 2",
                    "found_at": ValueCoding.timestamp(milliseconds: 86_400_000).withView {
                        CQLType.timestamp.display($0)
                    },
                ]
            ]
        )
        quarantine.forget(file: 7)
        #expect(quarantine.damages.isEmpty)
    }

    @Test("a system table that is stored is read as users' tables are, and is listed")
    func storedSystemTable() throws {
        let schema = QueryProcessor.systemSchema
        let batches = try #require(schema.table("system", "batches"))
        #expect(!SystemSchema.isVirtual(batches))
        let local = try #require(schema.table("system", "local"))
        #expect(SystemSchema.isVirtual(local))
        let names = try read("system_schema", "tables", schema).compactMap { $0["table_name"] }
        #expect(names.contains("batches"))
    }

    @Test("system_schema.keyspaces lists the keyspaces, the system's own too")
    func keyspaces() throws {
        let rows = try read("system_schema", "keyspaces", try script().schema)
        #expect(
            rows.compactMap { $0["keyspace_name"] }.sorted()
                == ["shop", "system", "system_auth", "system_distributed", "system_schema", "system_traces"]
        )
        let shop = try #require(rows.first { $0["keyspace_name"] == "shop" })
        #expect(shop["durable_writes"] == "false")
        let replication = try #require(shop["replication"])
        #expect(replication.contains("'class': 'org.apache.cassandra.locator.SimpleStrategy'"))
        #expect(replication.contains("'replication_factor': '1'"))
    }

    @Test("system_schema.tables has each table's options")
    func tables() throws {
        let schema = try script().schema
        let rows = try read("system_schema", "tables", schema)
        let row = try #require(rows.first { $0["table_name"] == "orders" })
        #expect(row["keyspace_name"] == "shop")
        #expect(row["id"] == schema.table("shop", "orders")?.id.description)
        #expect(row["comment"] == "what was bought")
        #expect(row["gc_grace_seconds"] == "60")
        #expect(row["flags"]?.contains("compound") == true)
        #expect(row["compression"]?.contains("ZstdCompressor") == true)
        #expect(row["extensions"]?.contains("0xcafe") == true)
        let options = TableOptions().all.map(\.name)
        #expect(options.filter { row[$0] == nil } == [])
    }

    @Test("system_schema.columns has each column's kind, place and order")
    func columns() throws {
        let rows = try read("system_schema", "columns", try script().schema)
        let lines = rows.filter { $0["table_name"] == "orders" }.map { row in
            ["column_name", "kind", "position", "clustering_order", "type", "column_name_bytes"]
                .map { row[$0] ?? "null" }.joined(separator: " ")
        }
        #expect(
            lines == [
                "at clustering 0 desc timestamp 0x6174",
                "city partition_key 1 none text 0x63697479",
                "customer partition_key 0 none int 0x637573746f6d6572",
                "items regular -1 none map<text, frozen<list<int>>> 0x6974656d73",
                "note static -1 none text 0x6e6f7465",
                "number clustering 1 asc int 0x6e756d626572",
            ]
        )
    }

    /// With thousands of tables a driver that asks for one after each change would hold up a shard for all.
    @Test("of a table's columns no others are made to be read")
    func columnsOfOneTable() throws {
        let schema = try script().schema
        var key = ByteWriter()
        ValueCoding.text("shop").withView { Key.appendPartition($0, to: &key) }
        let ofKeyspace = KeyBounds(partition: key.view)
        let columns = try read("system_schema", "columns", schema, within: [ofKeyspace])
        #expect(columns.count == 6 && columns.allSatisfy { $0["keyspace_name"] == "shop" })
        key.append(Key.clustered)
        let start = key.count
        for (table, wanted) in [("orders", columns), ("order", [])] as [(String, [[String: String]])] {
            key.truncate(to: start)
            ValueCoding.text(table).withView { Key.appendComponent($0, type: .text, descending: false, to: &key) }
            let ofTable = KeyBounds(lower: key.array, upper: key.array + [Key.endAfter])
            #expect(try read("system_schema", "columns", schema, within: [ofTable]) == wanted)
        }
    }

    @Test("system_schema.dropped_columns keeps what was dropped, and when")
    func droppedColumns() throws {
        let rows = try read("system_schema", "dropped_columns", try script().schema)
        #expect(rows.count == 1)
        #expect(rows.first?["column_name"] == "old")
        #expect(rows.first?["kind"] == "regular")
        #expect(rows.first?["type"] == "int")
        #expect(rows.first?["dropped_time"]?.hasPrefix("2023-11-14 22:13:20") == true)
    }

    @Test("the ids of system tables are always the same")
    func identifiers() throws {
        let local = try #require(SystemSchema.schema.table("system", "local"))
        #expect(local.id == SystemSchema.identifier("system.local"))
        let tables = SystemSchema.schema.tables
        #expect(Set(tables.map(\.id)).count == tables.count)
    }

    @Test("tokens divide the ring evenly")
    func tokens() {
        #expect(SystemContext.evenTokens(count: 1).map(\.value) == [-1])
        let tokens = SystemContext.evenTokens(count: 16)
        let steps = zip(tokens, tokens.dropFirst()).map { $1.biased - $0.biased }
        #expect(Set(steps).count == 1)
        #expect(tokens.sorted() == tokens)
    }

    // MARK: Reading

    private func script() throws -> SchemaScript {
        var script = SchemaScript()
        let answers = [
            """
            CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy'}
                AND durable_writes = false
            """,
            """
            CREATE TABLE shop.orders (
                customer int, city text, at timestamp, number int, note text STATIC,
                items map<text, frozen<list<int>>>, old int,
                PRIMARY KEY ((customer, city), at, number))
                WITH CLUSTERING ORDER BY (at DESC) AND comment = 'what was bought'
                AND gc_grace_seconds = 60 AND compression = {'class': 'ZstdCompressor'}
                AND extensions = {'tool': 0xCAFE}
            """,
            "ALTER TABLE shop.orders DROP old",
        ].map { script.run($0) }
        #expect(answers.allSatisfy { !$0.hasPrefix("error") }, "\(answers)")
        return script
    }

    /// The rows of a system table, in key order, as texts by column.
    private func read(
        _ keyspace: String,
        _ name: String,
        _ schema: Schema,
        _ tables: SystemTables? = nil,
        within bounds: [KeyBounds]? = nil
    ) throws -> [[String: String]] {
        let table = try #require(SystemSchema.schema.table(keyspace, name))
        let tables = tables ?? SystemTables(context: context, tasks: self.tasks, clock: clock)
        let memtable = try #require(tables.memtable(for: table, schema: schema, within: bounds))
        var rows: [[String: String]] = []
        var position = memtable.rows.lowerBound(.empty)
        while position.isValid {
            rows.append(
                try Self.decode(
                    memtable.rows.key(position),
                    memtable.rows.value(position),
                    table
                )
            )
            position = memtable.rows.next(position)
        }
        return rows
    }

    private static func decode(
        _ key: ByteView,
        _ value: ByteView,
        _ table: TableSchema
    ) throws -> [String: String] {
        var row: [String: String] = [:]
        var reader = ByteReader(key)
        var partitionKey = ByteWriter()
        _ = try Key.readPartitionKey(from: &reader, into: &partitionKey)
        let parts = try Key.splitPartitionKey(
            partitionKey.view,
            count: table.partitionKey.count
        )
        for (column, part) in zip(table.partitionKey, parts) {
            row[column.name] = column.type.display(part)
        }
        #expect(try reader.readByte() == Key.clustered)
        for column in table.clustering {
            var value = ByteWriter()
            try Key.readComponent(of: column, from: &reader, into: &value)
            row[column.name] = column.type.display(value.view)
        }
        #expect(try reader.readByte() == Key.endRow)
        #expect(reader.isAtEnd)
        var fragment = try RowFragment(value)
        #expect(fragment.liveness == Liveness(timestamp: 1))
        while let cell = try fragment.nextCell() {
            let column = try #require(table.columns.first { $0.id == cell.column })
            if cell.flags.contains(.path) {
                // All sets are of texts, whose encoding ends with a zero byte.
                let element = String(cql: cell.path.prefix(cell.path.count - 1))
                row[column.name] = row[column.name].map { $0 + " " + element } ?? element
            } else {
                row[column.name] = column.type.display(cell.value)
            }
        }
        return row
    }
}
