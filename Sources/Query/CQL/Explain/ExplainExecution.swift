// SPDX-License-Identifier: Apache-2.0

internal import Admission
internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node

/// Answers `EXPLAIN` with a statement's plan, and `EXPLAIN ANALYZE` with the plan and the figures of one execution.
///
/// The statement runs as any other does, with its permissions, limits and timeouts. The rows of a SELECT are read page by
/// page and dropped.
final class ExplainExecution: @unchecked Sendable {  // Handed from one page's completion to the next.
    /// Large, since each page reads ahead to the next row and so counts the rows in between twice.
    private static let pageSize: Int32 = 100_000

    private let statement: PreparedStatement
    private let processor: QueryProcessor
    private let omitsColumns: Bool
    private let completion: QueryProcessor.Completion
    private let meter: ReadMeter = ReadMeter()
    private var parameters: QueryParameters
    private var origin: StatementOrigin
    private var root: PlanStep = PlanStep("", "")
    private var rejected: RejectedIndexes?
    /// After so many nanoseconds no further page is read.
    private var timeLimit: UInt64?
    private var start: UInt64 = 0
    private var warnings: [String] = []

    /// Takes the statement that follows `EXPLAIN`.
    init(
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ processor: QueryProcessor,
        _ completion: @escaping QueryProcessor.Completion
    ) {
        self.statement = statement
        self.parameters = parameters
        self.origin = origin
        self.processor = processor
        self.completion = completion
        omitsColumns = parameters.skipMetadata
    }

    static func requireReadOrWrite(_ statement: Statement) throws(CQLError) {
        switch statement {
        case .select, .insert, .update, .delete, .batch: return
        default: throw .invalid("EXPLAIN takes SELECT, INSERT, UPDATE, DELETE or BATCH, not \(statement.title)")
        }
    }

    func start(analyzes: Bool) throws(CQLError) {
        parameters.pagingState = nil
        try processor.compute(origin, completion) { [self] (origin) throws(CQLError) in
            try processor.bind(statement, parameters, time: processor.clock.now()) { (bindings) throws(CQLError) in
                try charge(statement.text.utf8.count)
                try describe(RestrictionText(bindings: copy bindings), origin)
            }
        } then: { [self] in
            guard let rejected else { return begin(analyzes: analyzes) }
            rejected.find(on: processor.node) { [self] reasons in
                root.reject(reasons)
                // The statement must start on the shard that it came from.
                (origin.shard ?? processor.node.shards[0]).run { [self] _ in begin(analyzes: analyzes) }
            }
        }
    }

    private func begin(analyzes: Bool) {
        guard analyzes else { return completion(answer(withFigures: false)) }
        if case .select(let plan) = statement.plan { parameters.pageSize = plan.isMerged ? nil : Self.pageSize }
        origin.meter = meter
        start = now
        run()
    }

    private var now: UInt64 { processor.admission.clock.monotonicNanoseconds() }

    private func describe(_ text: RestrictionText, _ origin: StatementOrigin) throws(CQLError) {
        let schema: Schema = processor.schema(origin)
        let writes: WriteSteps = WriteSteps(parameters: parameters, text: text, schema: schema, processor: processor)
        switch (statement.plan, statement.statement) {
        case (.select(let plan), .select(let select)):
            (root, rejected) = try SelectSteps(
                plan: plan,
                select: select,
                parameters: parameters,
                text: text,
                schema: schema,
                processor: processor
            ).root(isMasked: processor.gate.masking(statement, origin) != nil)
            let given: CQLDuration? = try plan.timeout?.evaluate(text.bindings).withView { $0.flatMap { CQLDuration($0) } }
            // Half, as for a page: the answer should arrive before the driver gives up.
            timeLimit = given.map { UInt64(clamping: $0.nanoseconds) } ?? processor.admission.readTimeLimit.map { $0 / 2 }
        case (.write(let plan), _): root = try writes.root(plan)
        case (.batch(let batch), _): root = try writes.root(batch)
        default: invariantFailure("\(statement.statement.title) was planned for EXPLAIN")
        }
    }

    private func run() {
        do throws(CQLError) {
            try processor.execute(statement, parameters, origin) { [self] in take($0) }
        } catch {
            completion(StatementOutcome(.failure(error)))
        }
    }

    private func take(_ outcome: StatementOutcome) {
        guard case .success(let result) = outcome.result else { return completion(outcome) }
        if warnings.isEmpty { warnings = outcome.warnings }
        root.figures = outcome.figures
        root.time = now - start
        if case .select = statement.plan, case .rows(let page) = result {
            root.rowsReturned = (root.rowsReturned ?? 0) + page.rowCount
            if let state = page.metadata.pagingState, continues(from: state) { return }
        } else if case .rows(let rows) = result {
            // Only `[applied]` is shown: the other columns are the row's values.
            let isApplied: Bool = rows.arrays.first?.first == ValueCoding.boolean(true)
            root.children.append(PlanStep("Result", isApplied ? "applied" : "not applied"))
        } else if outcome.figures == nil {
            root.figures = ReadFigures(writing: statement.plan.tables, in: processor.node.schema)
        }
        root.attach(meter.replicas)
        completion(answer(withFigures: true))
    }

    /// Starts the next page in a turn of its own, unless the time is up.
    private func continues(from state: [UInt8]) -> Bool {
        guard now - start < timeLimit ?? .max, origin.abandoned?.isSet != true else {
            let notice: String = "stopped early; the figures cover the rows so far. Allow more time with USING TIMEOUT"
            root.children.append(PlanStep("Result", notice))
            warnings.append("EXPLAIN ANALYZE \(notice)")
            return false
        }
        parameters.pagingState = state
        let shard: Shard = origin.shard ?? processor.node.shards[0]
        shard.executor.yield { [self] in run() }
        return true
    }

    private func answer(withFigures: Bool) -> StatementOutcome {
        let rows: RowsResult = root.rows(withFigures: withFigures, omitsColumns: omitsColumns)
        var outcome: StatementOutcome = StatementOutcome(.success(.rows(rows)), warnings: warnings)
        outcome.figures = root.figures
        return outcome
    }
}

extension StatementPlan {
    /// The table of each read or write.
    var tables: [TableSchema] {
        switch self {
        case .select(let plan): [plan.table]
        case .write(let plan): [plan.table]
        case .batch(let batch): batch.writes.map(\.table)
        case .transaction(let plan): plan.tables
        case .other: []
        }
    }
}
