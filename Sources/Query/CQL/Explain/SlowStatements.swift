// SPDX-License-Identifier: Apache-2.0

package import Access
internal import Admission
package import CQLProtocol
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Puts slow CQL statements on the node's list, and shows the list as `system_views.slow_queries`.
package struct SlowStatements: Sendable {
    private let processor: QueryProcessor

    package init(_ processor: QueryProcessor) { self.processor = processor }

    /// In nanoseconds; `.max` if no statement is listed.
    private var threshold: UInt64 { processor.admission.slowQueryThreshold }

    /// Lists the execution of a prepared statement that took `threshold` or longer.
    ///
    /// Whoever receives EXECUTE messages times them, so that their short paths need no clock of their own.
    package func record(_ id: StatementID, _ outcome: StatementOutcome, by caller: Caller, duration: UInt64) {
        guard let statement = processor.statement(of: id) else { return }
        record([statement], isBatch: false, outcome, caller, duration)
    }

    /// A completion that lists a QUERY or BATCH message if it is slow.
    func timing(
        _ statements: @autoclosure () -> [PreparedStatement],
        isBatch: Bool = false,
        _ origin: StatementOrigin,
        _ completion: @escaping QueryProcessor.Completion
    ) -> QueryProcessor.Completion {
        guard threshold < .max else { return completion }
        let start: UInt64 = processor.admission.clock.monotonicNanoseconds()
        return { [statements = statements(), caller = origin.caller] outcome in
            let duration: UInt64 = processor.admission.clock.monotonicNanoseconds() - start
            if duration >= threshold { record(statements, isBatch: isBatch, outcome, caller, duration) }
            completion(outcome)
        }
    }

    private func record(
        _ statements: [PreparedStatement],
        isBatch: Bool,
        _ outcome: StatementOutcome,
        _ caller: Caller,
        _ duration: UInt64
    ) {
        guard let first = statements.first else { return }
        let tables: [TableSchema] = statements.flatMap { ($0.explained ?? $0).plan.tables }
        // Drivers and monitors poll these tables, and would push out all else.
        if tables.contains(where: SystemSchema.isVirtual) { return }
        var text: String = tables.isEmpty ? PasswordRedaction.redacted(first.text) : first.text
        if isBatch { text = "BATCH of \(PlanStep.count(statements.count, "statement")), the first: \(text)" }
        var query: SlowQuery = SlowQuery(.cql, caller.requester, statement: text, duration: duration)
        query.roleID = caller.principal.login?.id
        if let table = tables.first, tables.allSatisfy({ $0.id == table.id }) {
            (query.keyspace, query.table) = (table.keyspace, table.name)
        }
        query.figures = outcome.figures
        switch (outcome.result, first.plan) {
        case (.success, .write), (.success, .batch):
            query.figures = outcome.figures ?? ReadFigures(writing: tables, in: processor.node.schema)
        case (.success(.rows(let rows)), .select): query.rowsReturned = rows.rowCount
        case (.failure(let error), _): query.error = error.message
        default: break
        }
        processor.admission.slowQueries.record(query)
    }

    /// The rows that a caller may see, if `table` is `system_views.slow_queries`.
    ///
    /// Statements hold values of any table, so a role that is not a superuser sees only its own.
    func memtable(for table: TableSchema, _ origin: StatementOrigin) -> Memtable? {
        guard table.isSlowQueries else { return nil }
        var queries: [SlowQuery] = processor.admission.slowQueries.recent
        let principal: Principal = origin.caller.principal
        if let login = principal.login, login.checksPermissions, !Privileges(principal, in: processor.schema(origin)).isSuperuser {
            queries.removeAll { $0.roleID != login.id }
        }
        var rows: VirtualRows = VirtualRows(table)
        for query in queries { rows.append(row(of: query)) }
        return rows.memtable()
    }

    private func row(of query: SlowQuery) -> VirtualRows.Row {
        var row: VirtualRows.Row = [
            "node": processor.system.listenAddress,
            "id": ValueCoding.int64(Int64(query.id)),
            "started_at": ValueCoding.timestamp(milliseconds: query.startedAt / 1000),
            "time_ms": ValueCoding.milliseconds(query.duration),
        ]
        let texts: [String: String?] = [
            "protocol": query.language.rawValue, "role": query.requester.role, "client": query.requester.client,
            "keyspace_name": query.keyspace, "table_name": query.table, "statement": query.statement, "error": query.error,
        ]
        for (name, text) in texts { row[name] = text.map(ValueCoding.text) }
        let figures: [[UInt8]?] = ReadFigures.values(query.figures, rowsReturned: query.rowsReturned)
        for (name, value) in zip(ReadFigures.columnNames, figures) { row[name] = value }
        if let rows = query.rows {
            row["rows_read"] = ValueCoding.int64(Int64(rows.read))
            row["rows_filtered"] = ValueCoding.int64(Int64(rows.filtered))
        }
        return row
    }
}

extension TableSchema {
    var isSlowQueries: Bool { name == "slow_queries" && keyspace == "system_views" }
}
