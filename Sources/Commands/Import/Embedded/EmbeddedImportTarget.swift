// SPDX-License-Identifier: Apache-2.0

package import Assembly
internal import Bytes
internal import CQL
internal import CQLProtocol
package import Environment
package import Model
internal import Node
internal import Storage
internal import Synchronization
package import ToolSupport

/// The engine inside this process: rows become mutations of its shards, without CQL between.
package final class EmbeddedImportTarget: ImportTarget, SchemaTarget {
    package let name: String
    let embedded: EmbeddedDatabase
    var connection: DatabaseConnection { .embedded(embedded) }
    private var node: Node { embedded.database.node }
    /// False if the database belongs to the caller.
    private let ownsDatabase: Bool
    private let plan = Mutex<RowMutationPlan?>(nil)

    /// Opens the database in `folder`, making it if there is none.
    ///
    /// - Throws: `ImportError.failure` when another process has it, or it is damaged.
    package init(folder: String, environment: Environment) async throws(ImportError) {
        do { embedded = try await EmbeddedDatabase(folder: folder, environment: environment) } catch {
            throw .failure(error.reason + (error.isInUse ? "\nIf a node serves that folder, import through it: --host HOST" : ""))
        }
        (name, ownsDatabase) = ("the embedded database \(folder)", true)
    }

    /// Writes to a database that is open already, and that `close` leaves open.
    package init(_ embedded: EmbeddedDatabase) { (self.embedded, name, ownsDatabase) = (embedded, embedded.folder, false) }

    /// The same database, for documents. Closing it closes this target.
    var documents: LocalEndpoint { LocalEndpoint(place: name, run: embedded.database.run, close: close) }

    package func hasKeyspace(_ name: String) async throws -> Bool {
        node.schema.hasKeyspace(name)
    }

    package func table(_ name: TableName) async throws -> ImportTable? {
        guard let table = node.schema.table(name.keyspace, name.table) else { return nil }
        return ImportTable(
            name: name,
            columns: table.columns.map { column in
                let role: ImportColumn.Role =
                    switch column.kind {
                    case .partitionKey: .partitionKey(column.position)
                    case .clustering: .clustering(column.position)
                    case .static: .static
                    case .regular: .regular
                    }
                let indexes = table.indexes.filter { $0.column == column.id && !$0.isAnalyzed }
                let metric = indexes.compactMap { VectorIndexSettings($0, of: table) }.first?.metric
                return ImportColumn(name: column.name, type: column.type, role: role, indexes: indexes.map(\.part), metric: metric)
            },
            // Another one after TRUNCATE, too.
            identity: table.storageID.description,
            hasViews: node.schema.keyspaces[table.keyspace]?.views(of: table).isEmpty == false,
            constraints: table.constraintsByColumn
        )
    }

    package func hasRows(_ name: TableName) async -> Bool {
        let result = try? await DatabaseConnection.embedded(embedded).query("SELECT * FROM \(name.cql) LIMIT 1")
        guard case .rows(let rows)? = result else { return false }
        return !rows.arrays.isEmpty
    }

    // MARK: Schema

    package func nodes() async throws -> [NodeLocation] { [] }

    package func createKeyspace(_ name: String, statement: String) async throws { try await execute(statement) }

    package func createTable(_ table: ImportTable) async throws {
        for statement in table.typeStatements + [table.createStatement] { try await execute(statement) }
    }

    func execute(_ statement: String) async throws {
        _ = try await DatabaseConnection.embedded(embedded).query(statement)
    }

    // MARK: Rows

    package func begin(_ table: ImportTable, columns: [ImportColumn], consistency: Consistency, timer: any Executor) async throws {
        guard let schema = node.schema.table(table.name.keyspace, table.name.table) else {
            throw ImportError.failure("the table \(table.name) does not exist any more")
        }
        guard schema.view == nil else {
            throw ImportError.failure("\(table.name) is a materialized view: rows come to it from its table")
        }
        guard schema.collection == nil else {
            throw ImportError.failure("\(table.name) is a document collection: import into it with --documents")
        }
        guard !schema.options.isTracked else {
            throw ImportError.failure(
                "\(table.name) has transactional_mode or cdc, which a direct import would bypass: set the option after the import,"
                    + " or import through a running node"
            )
        }
        let fresh = RowMutationPlan(schema, columns: columns, shards: node.shardMap)
        plan.withLock { $0 = fresh }
    }

    package func write(_ batch: RowBatch) async throws {
        guard let plan = plan.withLock({ $0 }) else {
            invariantFailure("rows before the table was announced")
        }
        let encoder = RowMutationEncoder(
            plan,
            now: node.environment.clock.secondsSinceEpoch(),
            random: node.environment.random
        )
        var mutations = try await encode(batch, of: plan.table, with: encoder)
        guard !mutations.isEmpty else { return }
        for (_, bytes) in mutations { try check(bytes, of: plan.table) }
        if plan.hasCounters {
            for (shard, bytes) in mutations { try await increment(bytes, on: shard) }
            return
        }
        // A record that is too large is rejected, so its other parts must wait until the largest is accepted.
        if mutations.count > 1, Int(batch.write(row: batch.rowCount - 1).part) == batch.rowCount - 1 {
            mutations.sort { $0.bytes.count < $1.bytes.count }
            try await store([mutations.removeLast()])
        }
        try await store(mutations)
    }

    /// Refuses the rows that a statement could not write either.
    private func check(_ mutation: [UInt8], of table: TableSchema) throws {
        let check = RowCheck(node)
        var problem: String?
        try MutationReader.forEachEntry(of: mutation) { _, key, value in
            problem = problem ?? check.problem(key: key, value: value, of: table)
        }
        if let problem { throw ImportError.failure(problem) }
    }

    private func store(_ mutations: [(shard: Int, bytes: [UInt8])]) async throws {
        let failure = await withCheckedContinuation {
            (continuation: CheckedContinuation<WriteError?, Never>) in
            let gate = Countdown<WriteError>(mutations.count) {
                continuation.resume(returning: $0)
            }
            for (shard, bytes) in mutations {
                node.shards[shard].run { shard in
                    bytes.withView { view in
                        shard.store.write(view) { gate.finish($0) }
                    }
                }
            }
        }
        if let failure { throw ImportError.failure("\(failure)") }
    }

    /// Encodes a batch, and again if its non-frozen values with write times go to rows that exist.
    private func encode(
        _ batch: RowBatch,
        of table: TableSchema,
        with encoder: RowMutationEncoder
    ) async throws -> [(shard: Int, bytes: [UInt8])] {
        let mutations = encoder.encode(batch)
        let keys = Array(encoder.comparedKeys)
        guard !keys.isEmpty else { return mutations }
        let rows = try await node.proxy.read(keys, of: table, at: .one)
        for (key, row) in zip(keys, rows) { try row?.withView { try encoder.noteStored($0, at: key) } }
        return rows.contains { $0 != nil } ? encoder.encode(batch) : mutations
    }

    /// Adds to counters, and waits while the memtables are full.
    private func increment(_ mutation: [UInt8], on shard: Int) async throws {
        let node = node
        // Each attempt waits for a second.
        for _ in 0..<60 {
            let result: Result<[UInt8], CounterError> = await withCheckedContinuation { continuation in
                node.shards[shard].run { shard in
                    let now = node.environment.clock.microsecondsSinceEpoch()
                    CounterIncrements.apply(mutation, host: node.hostID, now: now, on: shard) { continuation.resume(returning: $0) }
                }
            }
            switch result {
            case .success: return
            case .failure(.noRoom): continue
            case .failure(.storage(let error)): throw error
            case .failure(.write(let error)): throw error
            case .failure(.malformed(let error)): throw error
            }
        }
        throw ImportError.failure("the memtables of \(name) have been full for a minute; check the free disk space")
    }

    /// Every write is durable when it is acknowledged.
    package func sync() async throws {}

    package func close() async throws(ImportError) {
        guard ownsDatabase else { return }
        do { try await embedded.close() } catch {
            throw .failure("every written row is in the commit log of \(name), but not all of it could be flushed: \(error.reason)")
        }
    }
}
