// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import Bytes
internal import CQLProtocol
internal import Model

/// Adapts a request on a table with masks for a role without UNMASK.
struct MaskedRequest {
    typealias Completion = QueryProcessor.Completion

    let table: TableSchema

    /// The table whose values the statement can return; nil if it returns none.
    static func table(of statement: PreparedStatement) -> TableSchema? {
        switch statement.plan {
        case .select(let plan): plan.table
        case .write(let plan): plan.condition.isConditional ? plan.table : nil
        case .batch(let plan): plan.writes.first(where: \.condition.isConditional)?.table
        default: nil
        }
    }

    /// What to run in place of a statement.
    ///
    /// A SELECT gets a second plan, so that reads without masks pay nothing. Its paging states hold row keys, and are encrypted.
    func adapt(
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ processor: QueryProcessor,
        _ origin: StatementOrigin,
        _ completion: @escaping Completion
    ) throws(CQLError) -> (PreparedStatement, QueryParameters, Completion) {
        guard case .select = statement.plan else { return (statement, parameters, maskingConditionalResult(completion)) }
        let box: SealedBox = SealedBox(secret: table.masks.secret)
        var opened: QueryParameters = parameters
        if let sealed = parameters.pagingState {
            guard let state = box.open(sealed) else { throw PagingState.invalid }
            opened.pagingState = state
        }
        let sealing: Completion = Self.changingRows(completion) { (rows) throws(CQLError) in
            guard let state = rows.metadata.pagingState else { return }
            guard let sealed = box.seal(state) else {
                throw CQLError(.server, "cannot encrypt the paging state: OpenSSL lacks AES-SIV")
            }
            rows.metadata.pagingState = sealed
        }
        if let masked = statement.masked.load() { return (masked, opened, sealing) }
        return (statement.masked.storeIfNil(try plan(statement, processor, origin)), opened, sealing)
    }

    /// Masks the row that a failed condition returns.
    ///
    /// Its columns after `[applied]` are the table's.
    func maskingConditionalResult(_ completion: @escaping Completion) -> Completion {
        Self.changingRows(completion) { [table] (rows) throws(CQLError) in
            let masks: [MaskFunction?] = rows.metadata.columns.columns.enumerated().map { place, column in
                place == 0 ? nil : table.column(column.name).flatMap { MaskFunction(of: $0, in: table) }
            }
            var cells: ByteWriter = ByteWriter(capacity: 256)
            for row in rows.arrays {
                for (value, mask) in zip(row, masks) {
                    if let mask { cells.appendBytes(try mask.apply(to: value)) } else { cells.appendBytes(value) }
                }
            }
            rows = RowsResult(metadata: rows.metadata, rowCount: rows.rowCount, cells: cells.array)
        }
    }

    private func plan(
        _ statement: PreparedStatement,
        _ processor: QueryProcessor,
        _ origin: StatementOrigin
    ) throws(CQLError)
        -> PreparedStatement
    {
        let parsed: ParsedStatement = try processor.parse(statement.text)
        guard case .select(let select) = statement.statement else { throw .notYet("this statement on a table with masks") }
        let types: UserTypes = UserTypes(of: table.keyspace, in: processor.schema(origin))
        var planner: SelectPlanner = SelectPlanner(table: table, types: types)
        planner.appliesMasks = true
        return PreparedStatement(
            text: statement.text,
            keyspace: statement.keyspace,
            epoch: statement.epoch,
            parsed: parsed,
            planned: Planner.Output(
                plan: .select(try planner.plan(select)),
                bind: statement.bind,
                result: statement.result,
                types: types
            ),
            readerCount: processor.node.shards.count,
            answerMax: processor.limits.answerBytesMax,
            memory: processor.memory
        )
    }

    private static func changingRows(
        _ completion: @escaping Completion,
        _ change: @escaping @Sendable (inout RowsResult) throws(CQLError) -> Void
    ) -> Completion {
        { outcome in
            guard case .success(.rows(var rows)) = outcome.result else { return completion(outcome) }
            var changed: StatementOutcome = outcome
            do throws(CQLError) {
                try change(&rows)
                changed.result = .success(.rows(rows))
            } catch {
                changed.result = .failure(error)
            }
            completion(changed)
        }
    }
}
