// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// The statements of a transaction with a request's values: the steps of an attempt that have no side effects.
struct TransactionBody: Sendable {
    struct Partition: Sendable {
        let table: TableSchema
        let key: PartitionQueue.Key
        /// The indices of its writes, and the keys of the rows that those read.
        var writes: [Int] = []
        var rows: Set<[UInt8]> = []
        /// The rows and ranges whose timestamps those must exceed.
        var writtenRanges: [KeyBounds] = []

        /// The whole partition stands in for more ranges than these.
        private static let rangesMax: Int = 1024

        mutating func add(written ranges: [KeyBounds]) {
            let whole = key.partition.withView { KeyBounds(partition: $0) }
            guard writtenRanges != [whole] else { return }
            writtenRanges += ranges
            if writtenRanges.count > min(Self.rangesMax, max(PartitionWrite.rowsMax(of: table) - rows.count, 0)) {
                writtenRanges = [whole]
            }
        }
    }

    /// What an attempt keeps of its queries.
    struct Reads: Sendable {
        /// One value for each of `plan.references`.
        var references: [[UInt8]?]
        /// That of `plan.select`.
        var answer: StatementOutcome = StatementOutcome(.success(.void))
        var memory: [MemoryReservation?] = []
        /// That of a reference, which `evaluate` throws like its own.
        var failure: CQLError?
    }

    struct Evaluated: Sendable {
        let outcome: StatementOutcome
        /// One for each partition, or none.
        var mutations: [[UInt8]] = []
    }

    let processor: QueryProcessor
    let plan: TransactionPlan
    /// Nil for plain writes, which have their values with them.
    let request: (statement: PreparedStatement, parameters: QueryParameters)?
    let writes: [SpreadWrites.Part]
    let consistency: Consistency
    let nowInSeconds: Int32?
    /// The client's, for tables that have `cdc` alone.
    private let timestamp: Int64?
    /// The time of each write's functions: the same in every attempt, since a key may depend on it.
    private let times: [Int64]
    /// The same for its queries.
    let readTime: Int64?

    /// `BEGIN TRANSACTION`, or a plain `SELECT`.
    init(
        _ plan: TransactionPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ processor: QueryProcessor
    ) throws(CQLError) {
        (self.processor, self.plan, request) = (processor, plan, (statement, parameters))
        (consistency, nowInSeconds, timestamp) = (parameters.consistency, parameters.nowInSeconds, nil)
        let copied: CopiedValues = try processor.bind(statement, parameters) { CopiedValues($0.values) }
        writes = plan.writes.map { SpreadWrites.Part(plan: $0, statement: statement, values: parameters.values, copied: copied) }
        readTime = processor.clock.next()
        times = writes.map { _ in processor.clock.next() }
    }

    /// A batch, or a write with `IN`.
    init(_ spread: SpreadWrites) throws(CQLError) {
        if let other = spread.parts.first(where: { !$0.plan.table.options.isTracked })?.plan.table {
            throw .invalid(
                "A batch cannot mix tables that have transactional_mode or cdc with \(SchemaText.qualifiedName(other)), which has neither;"
                    + " split the batch, or set the option on that table"
            )
        }
        var parts: [SpreadWrites.Part] = spread.parts
        if spread.areOfOneStatement, let first = parts.first {
            let copied: CopiedValues = try first.bind(spread.processor, timestamp: nil, nowInSeconds: nil) {
                CopiedValues($0.values)
            }
            for index in parts.indices { parts[index].copied = copied }
        }
        (processor, plan, request, writes) = (spread.processor, TransactionPlan(), nil, parts)
        (consistency, nowInSeconds, timestamp) = (spread.consistency, spread.nowInSeconds, spread.timestamp)
        readTime = nil
        times = parts.map { _ in spread.processor.clock.next() }
    }

    /// Whether it is a plain `SELECT` of one partition, which has only the limits of a read.
    var isPartitionRead: Bool {
        guard case .select(let select)? = request?.statement.plan else { return false }
        return select.restrictions.namesOnePartition
    }

    /// All that it may read or write.
    func partitions(countMax: Int) throws(CQLError) -> [Partition] {
        var (partitions, indices): ([Partition], [PartitionQueue.Key: Int]) = ([], [:])
        func index(of partition: [UInt8], _ table: TableSchema) throws(CQLError) -> Int {
            try charge(32)
            let key: PartitionQueue.Key = PartitionQueue.Key(storageID: table.storageID, partition: partition)
            if let index = indices[key] { return index }
            guard partitions.count < countMax else {
                throw .invalid(
                    "A statement on tables with transactional_mode or cdc may read and write at most \(countMax) partitions; split it"
                )
            }
            indices[key] = partitions.count
            partitions.append(Partition(table: table, key: key))
            return partitions.count - 1
        }
        if let request {
            try processor.bind(request.statement, request.parameters, time: readTime) { (bindings) throws(CQLError) in
                for select in plan.rows where !select.givesOneRow {
                    let limit: Int32? = try select.limit?.evaluate(bindings).withView { $0.flatMap { Int32(cql: $0) } }
                    guard limit == 1 else { throw TransactionPlan.notOneRow("LET assignment") }
                }
                for select in plan.selects {
                    for key in try select.restrictions.partitions(select.table, bindings) { _ = try index(of: key, select.table) }
                }
            }
        }
        for (number, write) in writes.enumerated() {
            try write.bind(processor, timestamp: timestamp, nowInSeconds: nowInSeconds, time: times[number]) {
                (bindings) throws(CQLError) in
                let bound: BoundWrites = BoundWrites([(write.plan, copy bindings)])
                for key in try write.plan.restrictions.partitions(write.plan.table, bindings) {
                    let place: Int = try index(of: key, write.plan.table)
                    partitions[place].writes.append(number)
                    if write.plan.readsRows {
                        partitions[place].rows.formUnion(try ConditionalWrite.keys(bound, partition: key, processor))
                    }
                    partitions[place].add(written: try ranges(writtenBy: bound, in: key))
                    let count = partitions[place].rows.count + partitions[place].writtenRanges.count
                    try PartitionWrite.check(rowCount: count, of: write.plan.table)
                }
            }
        }
        return partitions
    }

    /// The rows and ranges that one statement writes in a partition.
    private func ranges(writtenBy write: BoundWrites, in partition: [UInt8]) throws(CQLError) -> [KeyBounds] {
        let plan = write.plans[0]
        guard plan.table.options.isTransactional else { return [] }
        guard plan.kind == .delete, plan.regular.isEmpty, plan.statics.isEmpty, ConditionalWrite.isOfStaticsOnly(plan) else {
            return try ConditionalWrite.keys(write, partition: partition, processor) { $0.touchesRows }.map(KeyBounds.oneRow)
        }
        let deletion = try ConditionalWrite.evaluate(write, partition: partition, .fragments([:]), processor)
        return Overwritten.ranges(deletedBy: deletion.mutation ?? [], of: plan.table)
    }

    func evaluate(
        _ reads: Reads,
        _ partitions: [Partition],
        _ states: [VersionedPartition.State],
        timestamps: [Int64],
        now: Int32
    ) throws(CQLError) -> Evaluated {
        if let failure = reads.failure { throw failure }
        var outcome: StatementOutcome = reads.answer
        var writes: [SpreadWrites.Part] = writes
        var isTaken: [Bool]?
        if let request, !plan.references.isEmpty || !plan.branches.isEmpty {
            let values: CopiedValues = try processor.bind(request.statement, request.parameters) { (bindings) throws(CQLError) in
                try charge(reads.references.reduce(0) { $0 + 4 + ($1?.count ?? 0) / 32 })
                return CopiedValues(bindings.values, appending: reads.references)
            }
            for index in writes.indices { writes[index].copied = values }
            isTaken = try processor.bind(values, timestamp: nil, nowInSeconds: now) { (bindings) throws(CQLError) in
                if !plan.returned.isEmpty {
                    outcome.result = .success(.rows(try row(bindings, request.statement, request.parameters)))
                }
                return try plan.takenWrites(bindings)
            }
            guard isTaken?.contains(true) == true else { return Evaluated(outcome: outcome) }
        }
        var (mutations, size): ([[UInt8]], Int) = ([], 0)
        for (partition, (state, own)) in zip(partitions, zip(states, timestamps)) {
            let taken: [Int] = partition.writes.filter { isTaken?[$0] ?? true }
            guard !taken.isEmpty else {
                mutations.append([])
                continue
            }
            let bound: BoundWrites = BoundWrites(
                taken.map { writes[$0] },
                times: taken.map { times[$0] },
                timestamp: partition.table.options.isTransactional ? own : timestamp ?? own,
                nowInSeconds: now,
                processor
            )
            var mutation: [UInt8] =
                try ConditionalWrite.evaluate(bound, partition: partition.key.partition, .fragments(state.fragments), processor)
                .mutation ?? []
            size += mutation.count
            try processor.check(writeSize: size)
            if request != nil, taken.count > 1 {
                try Self.refuseOverlap(in: mutation, of: partition.table)
                mutation = try DeletionOrder.transaction.apply(to: mutation, of: partition.table)
            }
            mutations.append(mutation)
        }
        return Evaluated(outcome: outcome, mutations: mutations)
    }

    /// The values of `plan.referencesByRow[index]` in the answer to that `LET`.
    ///
    /// - Parameter earlierSize: the bytes of the references to the rows before it.
    func references(toRow index: Int, in answer: StatementOutcome, after earlierSize: Int) throws(CQLError) -> [[UInt8]?] {
        guard let request, case .success(.rows(let rows)) = answer.result else { return [] }
        try charge(rows.byteCount / 32)
        let row: [[UInt8]?]? = rows.arrays.first
        return try processor.bind(request.statement, request.parameters) { (bindings) throws(CQLError) in
            var (values, size): ([[UInt8]?], Int) = ([], earlierSize)
            for number in plan.referencesByRow[index] ?? [] {
                let value: [UInt8]? = try plan.references[number].value(in: row, bindings)
                size += value?.count ?? 0
                guard size <= processor.limits.namedBytesMax else {
                    throw .invalid(
                        "The references of a transaction may stand for at most \(processor.limits.namedBytesMax) bytes together"
                    )
                }
                try charge(16 + (value?.count ?? 0) / 32)
                values.append(value)
            }
            return values
        }
    }

    private func row(
        _ bindings: borrowing Bindings,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters
    ) throws(CQLError) -> RowsResult {
        var cells: ByteWriter = ByteWriter(capacity: 64)
        for value in plan.returned { cells.appendBytes(try value.evaluate(bindings).array) }
        try processor.memory.requireRoom(forResult: cells.count)
        let metadata: ResultMetadata = ResultMetadata(columns: statement.result, omitsColumns: parameters.skipMetadata)
        return RowsResult(metadata: metadata, rowCount: 1, cells: cells.array)
    }

    /// Refuses two writes of one cell: they have one timestamp and see the same old value, so one would be lost.
    private static func refuseOverlap(in mutation: [UInt8], of table: TableSchema) throws(CQLError) {
        struct Place: Hashable {
            let row: [UInt8]
            let column: UInt32
            /// Nil for the column as a whole.
            let path: [UInt8]?
        }
        try charge(mutation.count / 4)
        var (values, twice): ([Place: [UInt8]?], ColumnSchema?) = ([:], nil)
        // It was encoded here, and its only entries that are no rows are deletions.
        try? MutationReader.forEachEntry(of: mutation) { (_, key, value) throws(MalformedBytes) in
            guard var fragment = try? RowFragment(value) else { return }
            let row: [UInt8] = key.array
            while let cell = try fragment.nextCell() {
                guard !cell.flags.contains(.originalKey), let column = table.column(id: cell.column), !column.isInKey else {
                    continue
                }
                let place: Place = Place(row: row, column: cell.column, path: cell.flags.contains(.path) ? cell.path.array : nil)
                let written: [UInt8]? = cell.flags.hasValue ? cell.value.array : nil
                // Adding one element to a set twice loses nothing.
                guard let earlier = values.updateValue(written, forKey: place), earlier != [] || written != [] else { continue }
                twice = column
            }
        }
        guard let twice else { return }
        throw .invalid(
            "Transaction contains multiple updates to the same key and fields: \(twice.name) of \(SchemaText.qualifiedName(table))"
        )
    }
}
