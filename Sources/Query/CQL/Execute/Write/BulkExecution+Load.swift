// SPDX-License-Identifier: Apache-2.0

package import AdminProtocol
internal import Bytes
internal import CQLProtocol
internal import Environment
package import Model
internal import Node

/// Gives the units of `BULK LOAD` to their replicas. The server provides it, since CQL does not know the control plane.
package protocol FileLoader: Sendable {
    /// The bytes of mutations that a unit should have.
    var unitSize: Int { get }

    /// Why the replicas of a table cannot take files now; nil if they can.
    func obstacle(into table: TableSchema) -> String?

    /// Loads a unit whose entries are valid.
    ///
    /// - Returns: nil if all replicas have it durably, or else why some may lack it.
    func load(_ unit: RestoreUnit, into table: TableSchema) async -> String?
}

extension BulkStatement {
    /// The most bytes of one mutation in a unit.
    package static let blockSizeMax: Int = 1 << 20
    /// How many units an import sends at once.
    package static let loadConcurrency: Int = 2
    fileprivate static let unitSizeMax: Int = 128 << 20
}

extension BulkExecution {
    /// Executes `BULK LOAD`. It never writes rows, since the client does that in smaller requests, at its own consistency level.
    func load(_ bytes: [UInt8]?, _ origin: StatementOrigin) throws(CQLError) {
        guard let loader = processor.fileLoader else { return answer("the database is not a server") }
        if let reason = tableObstacle ?? loader.obstacle(into: table) { return answer(reason) }
        guard let bytes else { return answer(nil) }
        let executor = (origin.shard ?? processor.node.shards[0]).executor
        try processor.computeOffShard(origin, completion) { (_) throws(CQLError) in
            try validUnit(bytes)
        } then: { unit in
            Task(executorPreference: executor) {
                let reason = await loader.load(unit, into: table)
                executor.execute { answer(reason) }
            }
        }
    }

    /// What only the ordinary write path does for this table.
    private var tableObstacle: String? {
        if table.options.isTracked { return "the table has \(table.options.trackingOption)" }
        if table.isCounter { return "the table has counters" }
        return table.options.partitionRateLimit.writes > 0 ? "the table has per_partition_rate_limit" : nil
    }

    private func validUnit(_ bytes: [UInt8]) throws(CQLError) -> RestoreUnit {
        let unit: RestoreUnit
        do { unit = try RestoreUnit(decoding: bytes, blockSizeMax: BulkStatement.blockSizeMax) } catch {
            throw refusal(of: "LOAD", "\(error)")
        }
        guard unit.size <= BulkStatement.unitSizeMax else {
            throw refusal(of: "LOAD", "the unit has \(unit.size) bytes; the limit is \(BulkStatement.unitSizeMax)")
        }
        for (index, block) in unit.blocks.enumerated() {
            guard let mutation = block.mutation() else { throw refusal(of: "LOAD", "mutation \(index + 1) cannot be decompressed") }
            try validate(mutation, for: "LOAD")
        }
        return unit
    }

    private func answer(_ obstacle: String?) {
        var cells = ByteWriter()
        cells.appendBytes(obstacle.map { Array($0.utf8) })
        cells.appendBytes(ValueCoding.int64(Int64(processor.fileLoader?.unitSize ?? 0)))
        cells.appendBytes(ValueCoding.int64(processor.node.environment.clock.secondsSinceEpoch()))
        let columns = [
            ColumnSpecification(keyspace: table.keyspace, table: table.name, name: "obstacle", type: .text),
            ColumnSpecification(keyspace: table.keyspace, table: table.name, name: "unit_size", type: .bigint),
            ColumnSpecification(keyspace: table.keyspace, table: table.name, name: "now", type: .bigint),
        ]
        let row = RowsResult(metadata: ResultMetadata(columns: ResultColumns(columns)), rowCount: 1, cells: cells.array)
        completion(StatementOutcome(.success(.rows(row))))
    }
}
